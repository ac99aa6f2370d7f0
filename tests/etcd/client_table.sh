#!/usr/bin/env bash
# The parts of `scripts/etcd-clients` that need no client library. No test runs the measurements.

etcd_clients() { "$REPOSITORY/scripts/etcd-clients" "$@"; }

run_pytest() {
  mkdir /run/pytest
  TMPDIR=/run/pytest PYTHONPATH=$REPOSITORY/scripts \
    /usr/bin/python3 -B -m pytest -q -p no:cacheprovider "$REPOSITORY/scripts/$1/tests"
}

test_observations_become_the_table() { run_pytest etcd_clients; }

# tier: slow
test_only_whole_runs_write_to_the_evidence_pages() { run_pytest etcd_tables; }

test_an_untested_round_gives_exit_code_3() {
  mkdir /run/records
  jq --null-input '{versions: {}, counts: [], idles: [], rounds: [
    {program: {library: "aetcd", operation: "put", variant: "fixed"}, failure: "dead-host", timeline: null}
  ]}' >/run/records/results.json
  ends 3 etcd_clients --from /run/records
  says '| aetcd, fixed † | **untested** |' 'untested: aetcd-put-fixed, dead-host'
}

# tier: slow
test_bad_input_gets_one_line_and_exit_code_2() {
  refused() {
    ends 2 etcd_clients "${@:2}"
    says "$1"
    [ "$(wc -l <<<"$said")" = 1 ]
  }
  refused "invalid choice: 'jetcd'" --library jetcd
  refused "invalid choice: 'lock'" --operation lock
  refused '"0" is not a positive number' --runs 0
  refused 'unrecognized arguments: --fast' --fast
  refused '/run is not an executable file' --playdead /run
  refused '/run has no readable results' --from /run
  refused 'cannot write to /dev/null' --out /dev/null
}
