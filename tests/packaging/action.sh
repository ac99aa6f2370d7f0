#!/usr/bin/env bash
# Runs the shell steps of `action.yml` as a runner's user would. A stand-in for cargo supplies the binary under test,
# because a release build takes minutes.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"
source "$TESTS/packaging/runner.sh"

test_the_action_builds_once_per_version_and_installs_a_working_playdead() {
  RUSTFLAGS=-Cinstrument-coverage ends 0 run_job
  has_builds 1
  ends 28 as_tester /usr/local/bin/playdead dead-host 127.0.0.9 --require-hits -- \
    curl -s --noproxy '*' --max-time 0.3 127.0.0.9

  echo 'more text' >>action/README.md
  ends 0 run_job
  says 'using the cached build'
  has_builds 1
  cmp built /usr/local/bin/playdead

  builds=1
  for source in src/fault/mod.rs Cargo.lock Cargo.toml; do
    echo >>"action/$source"
    ends 0 run_job
    has_builds $((++builds))
  done
  rm /etc/os-release
  echo ID=other VERSION_ID=1 >/etc/os-release
  ends 0 run_job
  has_builds 5
}

# tier: slow
test_a_failed_build_or_an_unfit_runner_fails_the_action() {
  BUILD_STATUS=101 ends 101 run_job
  [ ! -e /usr/local/bin/playdead ]
  prints_nothing ls caches

  ends 4 setpriv --bounding-set -net_admin bash -c "$(declare -f run_job run_step); run_job"
  ends 2 action/scripts/action install
  says RUNNER_TEMP
}
