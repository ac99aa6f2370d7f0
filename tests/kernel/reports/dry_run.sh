#!/usr/bin/env bash
# User text in the output of `--dry-run` stays text.

source "$TESTS/kit/src/cluster.sh"

test_a_namespace_name_cannot_add_statements_to_a_dry_run() {
  for name in $'a\ntable ip injected {}' $'b\r\ntable ip injected {} "' $'c\n'; do
    ip netns add "$name"
    for options in "" "--up 1s --down 1s"; do
      playdead dead-host 10.0.0.9 --netns "$name" --name x --dry-run $options >rules.nft
      ip netns exec "$name" nft -f rules.nft
      [ "$(ip netns exec "$name" nft list tables | grep -cv ' playdead-x$')" = 0 ]
      ends 0 playdead heal --no-require-hits --netns "$name"
      says "healed x"
    done
  done
}
