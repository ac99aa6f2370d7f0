#!/usr/bin/env bash
# `playdead generate man --dir`.

source "$TESTS/kit/src/cluster.sh"

test_a_page_replaces_a_link_and_leaves_its_target_alone() {
  mkdir man
  echo mine >kept
  echo old >man/playdead-status.1
  ln -s ../kept man/playdead.1
  ln -s ../missing man/playdead-lab-up.1
  ln kept man/playdead-heal.1
  playdead generate man --dir man
  [ "$(cat kept)" = mine ]
  [ ! -e missing ]
  for page in man/playdead{,-status,-lab-up,-heal}.1; do grep '^.TH' $page; done
}
