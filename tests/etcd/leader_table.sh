#!/usr/bin/env bash
# `scripts/election-table` and the folders of examples/leaders. Only the script itself measures all of them.

source "$TESTS/kit/src/cluster.sh"

# The script installs into its own clone, and may update that clone's page.
mkdir -p target/tools docs/evidence
cp -R "$REPOSITORY"/{scripts,examples} .

test_observations_become_the_table() {
  cp "$REPOSITORY/docs/evidence/elections.md" docs/evidence
  mkdir /run/pytest
  TMPDIR=/run/pytest PYTHONPATH=scripts /usr/bin/python3 -B -m pytest -q -p no:cacheprovider scripts/election_table/tests
}

# tier: slow
test_bad_input_gets_one_line_and_exit_code_2() {
  refused() {
    ends 2 scripts/election-table "${@:2}"
    says "$1"
    [ "$(wc -l <<<"$said")" = 1 ]
  }
  refused "invalid choice: 'nginx'" --program nginx
  refused "invalid choice: 'dead-host'" --round dead-host
  refused '"0" is not a positive number' --runs 0
  refused '/run has no readable results' --resume /run
  echo '{}' >versions.json
  refused '. has no finished run' --from .
}

# tier: extra
test_a_plain_lock_has_two_leaders_in_a_drill_and_under_the_real_failure() {
  ln -s "$REPOSITORY/target/tools/etcd-trixie" target/tools
  ends 0 scripts/election-table --playdead "$PLAYDEAD" --program etcdctl-lock --round leader-cut-off --runs 1
  says '| etcdctl lock | **two leaders** | - ' '| etcdctl lock, fixed | ok | - '
}

# tier: extra
test_the_drill_in_the_readme_finds_the_two_leaders_that_it_shows() {
  # Drops the timeline and the duration, which vary between runs.
  results() { sed -nE 's/^([a-z-]*) +(copy[12])  [^|]*\|.*  /\1 \2 /; T; s/[0-9.]+ s/N s/; p'; }
  shown=$(sed -n '/^\$ playdead drill --etcd --leads/,/^```/p' "$REPOSITORY/README.md")
  command=$(sed '1s/^\$ //; /[^\\]$/q' <<<"$shown")
  expected=$(results <<<"$shown")
  [[ $expected = *'FAILED: two leaders'* ]]

  cd examples/leaders/etcdctl-lock
  eval "ends 3 $command"
  [ "$(results <<<"$said")" = "$expected" ] || fail "$said"
}
