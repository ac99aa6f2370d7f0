#!/usr/bin/env bash
# scripts/test and .ci/run with the real nextest and its configuration, on a tiny crate. The argument is Cargo's path.

PATH=${1%/*}:$PATH
unset "${!NEXTEST@}" "${!__NEXTEST@}" "${!CARGO@}" "${!GIT_@}"
export CARGO_HOME=/run/cargo GIT_CONFIG_GLOBAL=/dev/null

mkdir -p /run/clone/{scripts,src} /run/clone/tests/{etcd,fidelity,kernel,packaging,services,stored,timing}
cd /run/clone || exit
cp -r "$REPOSITORY"/{.ci,.config} .
cp -r "$REPOSITORY"/scripts/{isolate,test,testing} scripts
mkdir scripts/etcd_services
for script in lint provision test-fresh etcd_services/install; do echo '#!/bin/sh' >"scripts/$script"; done
chmod +x scripts/* scripts/etcd_services/install
printf '[package]\nname = "playdead"\nedition = "2024"\n' >Cargo.toml
echo 'fn main() {}' >src/main.rs
touch src/lib.rs tests/{etcd,fidelity,kernel,packaging,services,stored,timing}/main.rs
cargo generate-lockfile --offline

# commit_at TIME
commit_at() { GIT_COMMITTER_DATE=$1 git -c user.name=test -c user.email=test@localhost commit -q --allow-empty -m test; }
git init -q
commit_at 2027-01-01T12:00:00Z

# set_gate_drills 'BINARY MODULE::NAME'...
set_gate_drills() { printf 'playdead::%s\n' "$@" >.config/gate-drills.txt; }

# set_runnable N: makes the machine seem to have that many runnable threads.
set_runnable() { printf '0 0 0 %6d/999999 1\n' "$1" 1<>/run/loadavg; }
set_runnable 1
mount --bind /run/loadavg /proc/loadavg

# add_test BINARY MODULE::NAME COMMAND: the test runs the shell command, and adds its name to /run/started.
add_test() {
  cat >>"tests/$1/main.rs" <<END
mod ${2%::*} {
    #[test]
    fn ${2#*::}() {
        let status = std::process::Command::new("sh").args(["-c", r#"echo $2 >>/run/started; $3"#]).status();
        assert!(status.unwrap().success(), "the assertion of $2\n{}", "details\n".repeat(500));
    }
}
END
}

# starts 'NAME...' COMMAND...: the command passes, and starts exactly these tests.
starts() {
  : >/run/started
  ends 0 "${@:2}"
  [ "$(sort /run/started | xargs)" = "$1" ] || fail "${*:2} started $(xargs </run/started)"
}

# log_ends_with TEXT...: each text is in the last 100 lines of the file log.
log_ends_with() {
  ends 0 tail -n 100 log
  says "$@"
}

selects_tiers() {
  add_test etcd a::quick true
  add_test etcd b::slow_tier true
  add_test etcd c::extra_tier true
  add_test services d::unmarked true
  add_test services e::extra_tier true
  add_test services kubernetes::unmarked true

  starts 'a::quick' scripts/test
  starts 'b::slow_tier d::unmarked kubernetes::unmarked' scripts/test --slow
  starts 'a::quick b::slow_tier c::extra_tier d::unmarked e::extra_tier' scripts/test --all --no-kubernetes
  starts 'a::quick b::slow_tier c::extra_tier' scripts/test etcd
  starts 'a::quick' scripts/test etcd -- --skip _tier

  echo 'mod vagrant { mod up { #[test] fn extra_tier() { panic!("Vagrant is missing") } } #[test] fn quick() {} }' \
    >tests/packaging/main.rs
  ends 100 scripts/test --all packaging
  ends 0 scripts/test --all packaging --no-vagrant
  says '1 test run: 1 passed' 'left out the tests that run Vagrant'
}

selects_the_gate() {
  local name day
  add_test etcd a::quick true
  add_test etcd drill::slow_tier true
  add_test etcd further::extra_tier true
  add_test services image::unmarked true
  add_test services kubernetes::unmarked true
  for name in {b..z}; do add_test kernel "$name::slow_tier" true; done
  set_gate_drills 'etcd drill::slow_tier' 'services image::unmarked'
  echo 'echo "$*" >>/run/provisioned' >>scripts/provision

  for day in {1..8}; do
    commit_at "2027-01-0${day}T00:00:00Z"
    : >/run/started
    ends 0 scripts/test --gate
    sort /run/started >"/run/day$day"
  done
  [ "$(sort /run/day? | uniq -c | grep -v ' 1 ' | xargs)" = '8 drill::slow_tier 8 image::unmarked' ]
  [ "$(sort /run/day? | uniq -u | xargs)" = "$(echo {b..z}::slow_tier)" ]
  not grep kubernetes /run/provisioned

  # Only the commit's day in UTC counts.
  commit_at 2027-01-09T13:59:59+14:00
  TZ=Pacific/Kiritimati starts "$(xargs </run/day8)" scripts/test --gate
  commit_at 2027-01-09T00:00:00Z
  ln -sf test scripts/test-fresh
  starts "a::quick $(xargs </run/day1)" .ci/run

  set_gate_drills 'etcd renamed::slow_tier'
  ends 2 scripts/test --gate
  says 'names a test that is not in the slow tier: playdead::etcd renamed::slow_tier'
  ends 2 scripts/test --gate etcd
  says '--gate takes no BINARY'
  ends 2 scripts/test --gate --all
  says '--all cannot be used with --gate'
  rm -r .git
  ends 2 scripts/test --gate
  says '--gate needs a git clone'
}

reports_cpu_time() {
  local name
  # Uses 2.1 s of CPU time, however busy the machine is.
  printf '%s\n' '#!/usr/bin/python3' 'import time' 'while time.process_time() < 2.1: pass' | install /dev/stdin /run/burn
  for name in {a..k}; do add_test etcd "$name::quick" true; done
  add_test etcd sleeps::quick 'sleep 5'
  add_test etcd burns::quick /run/burn
  add_test etcd drill::slow_tier true
  set_gate_drills 'etcd drill::slow_tier'
  ln -sf test scripts/test-fresh
  echo '[ "$1" != --only-fast ] || /run/burn' >>scripts/lint

  ends 0 .ci/run
  # shellcheck disable=SC2154 # `ends` sets $said.
  tee log <<<"$said"
  grep -A 12 '^test: 13 tests used' log | grep 'playdead::etcd' >costliest
  [ "$(wc -l <costliest)" = 10 ]
  sed -n 1p costliest | grep -E '^ +[2-9]\.[0-9] s .* playdead::etcd burns::quick$'
  grep -E '^ci: fast lints: exit code 0 after [0-9]+ s, with 2 s of CPU time$' log
  grep -E '^ci: slow lints: exit code 0 after [0-9]+ s, with 0 s of CPU time$' log
  grep -E '^ci: fresh system: exit code 0 after [0-9]+ s, with ([2-9]|[0-9]{2,}) s of CPU time$' log
}

runs_only_the_failures() {
  add_test etcd a::quick true
  add_test etcd b::slow_tier '[ -e /run/fixed ]'
  add_test etcd c::slow_tier true
  add_test services d::unmarked false
  add_test timing e::slow_tier '! mkdir /run/failed'
  ends 2 scripts/test --failed
  says 'no test to run'

  # Neither the repetition alone, which e passes, nor a run of other tests takes a failure off the record.
  ends 100 scripts/test --slow
  says 'passed alone'
  starts 'a::quick' scripts/test
  : >/run/started
  ends 100 scripts/test --failed
  [ "$(sort /run/started | xargs)" = 'b::slow_tier d::unmarked e::slow_tier' ]

  touch /run/fixed
  sed -i 's/^mod d /mod renamed /' tests/services/main.rs
  ends 2 scripts/test --failed
  says 'by its new name: playdead::services d::unmarked'
  starts 'b::slow_tier' scripts/test --failed
  ends 2 scripts/test --failed
}

runs_what_an_interrupt_left_out() {
  add_test services a::unmarked true
  add_test timing b::slow_tier '[ -e /run/hanging ] || { touch /run/hanging; exec sleep infinity; }'
  add_test timing c::slow_tier true

  env scripts/test --slow >log 2>&1 &
  DEADLINE=300 eventually test -e /run/hanging
  kill $!
  not wait $!
  starts 'b::slow_tier c::slow_tier' scripts/test --failed
}

reports_failures() {
  add_test etcd always::fails 'seq 1000; exit 1'
  add_test etcd once::fails '! mkdir /run/failed'
  add_test etcd once_more::passes true
  add_test timing never::fails true

  ends 100 sh -c 'scripts/test >log 2>&1'
  log_ends_with 'the assertion of always::fails' 'the assertion of once::fails' 'test: FAILED after'
  grep -E '^test: FAILED alone too .*: playdead::etcd always::fails$' log
  grep -E '^test: passed alone .*: playdead::etcd once::fails$' log
  sed -n '/^test: FAILED after/,$p' log >excerpts
  not grep -E 'running 1 test|FAILED$|failures:|test result:|note: run with' excerpts
  [ "$(sort /run/started | xargs)" = 'always::fails always::fails never::fails once::fails once::fails once_more::passes' ]
}

reports_failures_after_an_interrupt() {
  add_test services early::fails false
  add_test timing late::slow_tier \
    'echo still waiting; for i in $(seq 20); do setsid -f sleep 999; done; touch /run/hanging; exec sleep infinity'
  set_gate_drills 'services early::fails' 'timing late::slow_tier'

  # A CI service signals only the script, and a terminal signals its process group.
  for signal in 'TERM ' 'INT ' 'INT -' 'TERM -' 'HUP -'; do
    echo "kill -${signal}PID"
    rm -f /run/hanging /run/started
    env --default-signal=INT setsid .ci/run >log 2>&1 &
    DEADLINE=300 eventually test -e /run/hanging
    # shellcheck disable=SC2086 # The signal's name and the PID are two arguments.
    kill -$signal$!
    code=0
    wait $! || code=$?
    [ $code = 130 ]

    log_ends_with 'the assertion of early::fails' 'still waiting' 'test: interrupted after' "gate's tests: interrupted"
    [ "$(grep -oE '^test: (interrupted|FAILED) after .*: .*' log | cut -d ' ' -f 2,7 | xargs)" = \
      'interrupted late::slow_tier FAILED early::fails' ] || fail "$(tail -n 100 log)"
    [ "$(wc -l </run/started)" = 2 ]
    not pgrep 'sleep|nextest'
    prints_nothing find "$TMPDIR" -name 'tmp.*' -prune
  done
}

waits_for_cpu() {
  local name run
  for name in a b c d; do add_test etcd $name::quick 'until [ -e /run/done ]; do sleep 0.1; done'; done
  for name in e f g h; do add_test etcd $name::slow_tier 'until [ -e /run/done ]; do sleep 0.1; done'; done
  has_started() { [ "$(wc -l </run/started)" = "$1" ]; }
  is_waiting() { [ "$(pgrep -cf '^flock ')" = 1 ]; }
  sed -i 's/^MAX_WAIT_SECONDS=.*/MAX_WAIT_SECONDS=999/' scripts/testing/wait-for-cpu
  set_runnable 99999

  : >/run/started
  env scripts/test etcd quick >log 2>&1 &
  run=$!
  DEADLINE=300 eventually has_started 4
  touch /run/done
  wait $run

  rm /run/done
  : >/run/started
  env scripts/test --slow etcd >log 2>&1 &
  run=$!
  eventually has_started 2
  eventually is_waiting
  sleep 2
  has_started 2
  set_runnable 1
  eventually has_started 4
  touch /run/done
  wait $run

  # On a machine that stays busy, the wait ends too.
  set_runnable 99999
  sed -i 's/^MAX_WAIT_SECONDS=.*/MAX_WAIT_SECONDS=1/' scripts/testing/wait-for-cpu
  NEXTEST_TEST_GLOBAL_SLOT=2 timeout "$DEADLINE" scripts/testing/wait-for-cpu
}

stops_after_a_failed_lint() {
  add_test etcd a::quick true
  add_test etcd b::slow_tier true
  set_gate_drills 'etcd b::slow_tier'
  echo 'touch /run/fresh; exec sleep infinity' >>scripts/test-fresh
  echo 'until [ -e /run/fresh ]; do sleep 0.1; done; exit 1' >>scripts/lint

  ends 1 .ci/run
  says 'fast lints: exit code 1' 'fresh system: interrupted'
  [ ! -e /run/started ]
  not pgrep sleep

  # The slow lints run beside the quick tests.
  ln -sf test scripts/test-fresh
  rm scripts/lint
  install /dev/stdin scripts/lint <<<$'#!/bin/sh\n[ "$1" = --only-fast ] || { echo unused variable; exit 101; }'
  ends 101 .ci/run
  says 'unused variable'
  [ "$(</run/started)" = a::quick ]

  # Lints that take longer do not delay the gate's tests, and still fail the run.
  rm scripts/lint /run/started
  install /dev/stdin scripts/lint <<'END'
#!/bin/sh
[ "$1" != --only-fast ] || exit 0
until grep -qs slow_tier /run/started; do sleep 0.1; done
echo late finding
exit 101
END
  ends 101 .ci/run
  says 'late finding' "gate's tests: exit code 0"
}

stops_with_the_fresh_system() {
  add_test etcd a::slow_tier true
  set_gate_drills 'etcd a::slow_tier'
  echo '[ "$1" = --only-fast ] || { echo early finding; touch /run/linting; exec sleep infinity; }' >>scripts/lint

  # The run ends whether or not the slow lints have started.
  install /dev/stdin scripts/test-fresh <<<$'#!/bin/sh\nexit 7'
  ends 7 .ci/run

  rm -f /run/linting
  install /dev/stdin scripts/test-fresh <<<$'#!/bin/sh\nuntil [ -e /run/linting ]; do sleep 0.1; done; exit 7'
  ends 7 .ci/run
  says 'fresh system: exit code 7' 'slow lints: interrupted' 'early finding'

  rm /run/linting
  install /dev/stdin scripts/test-fresh <<'END'
#!/bin/sh
trap 'sleep 1; echo report of the quick tests; exit 130' TERM
until [ -e /run/linting ]; do sleep 0.1; done
touch /run/fresh
while :; do sleep 0.1; done
END
  .ci/run >log 2>&1 &
  eventually test -e /run/fresh
  kill $!
  code=0
  wait $! || code=$?
  [ $code = 130 ]
  log_ends_with 'report of the quick tests' 'fresh system: interrupted'
  [ ! -e /run/started ]
  not pgrep sleep
}
