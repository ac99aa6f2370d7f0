#!/usr/bin/env bash
# `scripts/etcd-services` and the folders of examples/services. Only the script itself measures all of them.

source "$TESTS/kit/src/cluster.sh"

# The script installs into its own clone, and may update that clone's page.
mkdir -p target/tools docs/evidence
cp -R "$REPOSITORY"/{scripts,examples} .
etcd_services() { scripts/etcd-services "$@"; }

test_observations_become_the_table() {
  cp "$REPOSITORY/docs/evidence/etcd-services.md" docs/evidence
  mkdir /run/pytest
  TMPDIR=/run/pytest PYTHONPATH=scripts /usr/bin/python3 -B -m pytest -q -p no:cacheprovider scripts/etcd_services/tests
}

test_a_round_without_a_verdict_gives_exit_code_3() {
  mkdir -p records/traefik-defaults
  echo '{}' >records/versions.json
  echo '{"dead-host": {"runs": [{"result": "untested"}], "real": []}}' >records/traefik-defaults/results.json
  ends 3 etcd_services --from records
  says '| dead-host | **untested** |' 'traefik-defaults, dead-host: untested'
}

# tier: slow
test_bad_input_gets_one_line_and_exit_code_2() {
  refused() {
    ends 2 etcd_services "${@:2}"
    says "$1"
    [ "$(wc -l <<<"$said")" = 1 ]
  }
  refused "invalid choice: 'nginx'" --program nginx
  refused "invalid choice: 'slow'" --round slow
  refused '"0" is not a positive number' --jobs 0
  refused '/run has no readable results' --from /run
  echo '{}' >versions.json
  refused '. has no finished run' --from .
  refused '/run has no readable results' --resume /run
  refused '--resume cannot be used with --out' --resume . --out .
  refused 'cannot write to /dev/null' --out /dev/null
}

# tier: extra
test_a_job_outlives_its_lock_in_a_drill_and_under_the_real_failure() {
  ln -s "$REPOSITORY/target/tools/etcd-trixie" target/tools
  ends 0 etcd_services --playdead "$PLAYDEAD" --program etcdctl-lock --round all-silent
  says '| etcdctl lock | Acts without its lock or key | all-silent | none |' '| etcd | 3.5.' ' at an unknown commit |'
  says '| all-silent | The service is unplugged | - | 1 of 1 |'
  grep -E '^\| all-silent \| [0-9.]+ s \|$' <<<"$said" || fail "$said"
}

# tier: extra
test_the_drill_in_the_readme_has_the_results_that_it_shows() {
  results() { sed -nE 's/^([a-z-]+) +etcd[1-3] .* (ok|FAILED|UNTESTED)[,:].*/\1 \2/p' | uniq; }
  shown=$(sed -n '/^\$ playdead drill --etcd --kinds/,/^```/p' "$REPOSITORY/README.md")
  command=$(sed '1s/^\$ //; /[^\\]$/q' <<<"$shown")
  expected=$(results <<<"$shown")
  [ -n "$expected" ]

  mkdir programs
  cp "$REPOSITORY"/target/tools/services/bin/{etcd,etcdctl,traefik} programs
  PATH=$PWD/programs:$PATH
  cd examples/services/traefik
  eval "ends 3 $command"
  [ "$(results <<<"$said")" = "$expected" ] || fail "$said"
}
