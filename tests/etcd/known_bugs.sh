#!/usr/bin/env bash
# `scripts/known-bug`: its definitions, verdicts and cleanup. The real bugs depend on timing, so no test runs them.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# Copies the scripts, and defines the bug `./toy`, whose runs do what `plan` has listed for them.
cp -R "$REPOSITORY/scripts" .
known_bug() { scripts/known-bug --playdead "$PLAYDEAD" "$@"; }
mkdir toy
cat >toy/bug.sh <<'END'
title=Title link=Link cause=Cause fault=Fault control=Control observation=saw buggy=bad correct=good
program=bash namespaces=(a b) attempts=3 control_runs=2
END
cat >toy/scenario.toml <<'END'
require-hits = true
nodes = { a = { netns = "a" }, b = { netns = "b" } }
steps = [
  { pick = { as = "value", command = "head -1 /run/plan/$ROLE; sed -i 1d /run/plan/$ROLE" } },
  { fault = "dead-host b --node a" },
  { run = { node = "a", command = "[ {{value}} = good-unhit ] || bash -c 'echo >/dev/udp/10.91.0.11/9'" } },
  { run = { command = "[ {{value}} != hang ] || { touch /run/plan/hanging; sleep 600; }" } },
  { run = { command = "echo $SERVER; echo {{value}} | cut -d- -f1; [ {{value}} != good-failed ]" } },
]
END
install -d -m 777 /run/plan
# plan BUG_RUNS CONTROL_RUNS
plan() {
  printf '%s\n' $1 >/run/plan/bug
  printf '%s\n' $2 >/run/plan/control
}

# tier: slow
test_every_shipped_bug_is_listed_and_valid() {
  ends 0 scripts/known-bug
  says etcd-stale-read 'A deposed etcd leader'
  checks=()
  for directory in scripts/known-bugs/*/; do
    name=$(basename "$directory")
    grep -qx "$name" <<<"$said"
    (
      ends 0 known_bug "$name" --check
      says "$name: valid"
    ) &
    checks+=($!)
  done
  for check in "${checks[@]}"; do wait "$check"; done
}

# tier: slow
test_a_bug_is_reproduced_only_if_its_value_was_observed() {
  plan 'good bad' 'good good'
  ends 0 known_bug ./toy
  says 'saw "bad": buggy' 'REPRODUCED on bash' 'at attempt 2 of at most 3' bug-2/timeline.svg
  test ! -s /run/plan/control

  plan 'good other good' ''
  ends 1 known_bug ./toy
  says 'NOT REPRODUCED' 'expected either "bad" or "good"'

  plan 'good notbad good-failed' ''
  ends 3 known_bug ./toy
  says 'INCONCLUSIVE: 2 of 3 attempts'

  plan 'bad good' 'good good'
  ends 0 known_bug ./toy --runs=2 --server /bin/sed --out records
  says 'in 1 of 2 attempts'
  grep -qx /bin/sed records/toy-*/bug-2/output/5.txt

  sed -i '/dead-host/d' toy/scenario.toml
  plan bad good
  ends 3 known_bug ./toy --runs 1
  says 'the run had no fault'
}

# tier: slow
test_a_control_counts_only_if_every_run_passed_with_hits_and_the_correct_value() {
  for control in bad other good-failed good-unhit; do
    plan bad "good $control"
    ends 3 known_bug ./toy
    says 'INCONCLUSIVE: the buggy value appeared'
    [ "$(grep -c ': correct (' <<<"$said")" = 1 ]
  done
}

# tier: slow
test_a_control_runs_at_least_as_often_as_the_bug_needed() {
  plan 'good good bad' 'good good bad'
  ends 3 known_bug ./toy
  says 'at attempt 3' 'control 3, bash' INCONCLUSIVE
}

# tier: slow
test_a_shared_symptom_is_not_reported_as_the_published_bug() {
  echo 'difference=Trigger control_runs=1' >>toy/bug.sh
  plan bad good
  ends 0 known_bug ./toy
  says 'Resembles  Link' 'Difference Trigger' 'SYMPTOM OBSERVED on bash'
  ends 1 grep -E 'REPRODUCED|Published' <<<"$said"
}

# tier: slow
test_a_bug_without_a_link_says_that_no_report_was_found() {
  echo 'link= control_runs=1' >>toy/bug.sh
  plan bad good
  ends 0 known_bug ./toy
  says 'We found no report of this bug.' 'REPRODUCED on bash'
  ends 1 grep Published <<<"$said"

  echo 'difference=Trigger' >>toy/bug.sh
  ends 2 known_bug ./toy
  says 'sets difference without link'
}

# tier: slow
test_a_client_is_named_and_its_libraries_are_installed_once_for_each_definition() {
  cat >>toy/bug.sh <<'END'
client='library 1.0' control_client=tool control_runs=1
install_libraries() { echo "$1" >>installations && echo pinned >>"$1/library" && test ! -e offline; }
END
  sed -i 's|echo $SERVER|cat $LIBRARIES/library|' toy/scenario.toml
  ends 0 known_bug ./toy --check
  test ! -e installations

  touch offline
  ends 3 known_bug ./toy
  says 'cannot install the libraries of toy'

  rm offline
  plan 'bad bad bad' 'good good good'
  ends 0 known_bug ./toy --out records
  says 'REPRODUCED on library 1.0 with bash' 'control 1, tool with bash'
  [ "$(grep -cx pinned records/toy-*/bug-1/output/5.txt)" = 1 ]
  ends 0 known_bug ./toy
  [ "$(wc -l <installations)" = 2 ]

  echo 'control_client=' >>toy/bug.sh
  ends 0 known_bug ./toy
  says 'control 1, library 1.0 with bash'
  [ "$(wc -l <installations)" = 3 ]
}

# tier: slow
test_a_release_build_is_reused_only_through_cargo() {
  cp "$REPOSITORY/Cargo.toml" .
  unset CARGO_TARGET_DIR
  cat >/run/bin/cargo <<'END'
#!/bin/sh
[ "$1" = build ] || exec echo cargo 1.999.0
echo "$*" >arguments
echo '{"target":{"name":"playdead"},"executable":null}'
echo '{"target":{"name":"example"},"executable":"/bin/false"}'
echo '{"target":{"name":"playdead"},"executable":"'"$PLAYDEAD"'"}'
echo '{"reason":"build-finished"}'
test ! -e broken
END
  chmod +x /run/bin/cargo
  ends 0 scripts/known-bug ./toy --check
  grep -e '--locked --bins --examples' arguments

  # This outdated binary fails if it runs instead of the one that cargo reports.
  install -D /bin/false target/release/playdead
  ends 0 scripts/known-bug ./toy --check
  grep -e '--locked --release' arguments

  ln -sf "$PLAYDEAD" target/release/playdead
  touch broken
  ends 3 scripts/known-bug ./toy --check
  says 'cannot build playdead'
}

# tier: slow
test_bad_input_gets_one_line_and_exit_code_2() {
  refused() {
    ends 2 known_bug "${@:2}"
    says "$1"
    [ "$(wc -l <<<"$said")" = 1 ]
  }
  refused 'unknown bug "nothing"' nothing
  refused 'name a bug' --runs 2
  refused 'only one bug' ./toy ./toy
  refused 'unknown option "--fast"' ./toy --fast
  refused '--runs needs a value' ./toy --runs
  refused '--runs needs a number' ./toy --runs 0
  refused 'toy is not an executable file' ./toy --server toy
  refused 'cannot write to' ./toy --out toy/bug.sh
  refused 'unknown option "--inside"' --inside

  mounts=$(cat /proc/mounts)
  ends 2 scripts/known-bug --as-init "$PWD/toy" "$PLAYDEAD" "$PWD/toy" bug ''
  says 'only as process 1'
  [ "$(cat /proc/mounts)" = "$mounts" ]

  echo 'control_edit=s/absent//' >>toy/bug.sh
  refused 'control_edit changes nothing' ./toy
  echo 'control_edit=/require-hits/s/true/false/' >>toy/bug.sh
  refused 'must not set require-hits' ./toy
  echo 'control_edit=s/dead-host/dead-ghost/' >>toy/bug.sh
  ends 2 known_bug ./toy --check
  says 'the control scenario is not valid' dead-ghost
  echo 'correct=' >>toy/bug.sh
  refused 'does not set correct' ./toy
}

# tier: slow
test_a_user_owns_the_records_and_an_interrupted_run_leaves_only_what_was_there() {
  ends 3 as_tester scripts/known-bug --playdead "$PLAYDEAD" ./toy
  says 'cannot become root'

  sudoers 'tester ALL=(root) NOPASSWD: ALL'
  ip netns add a
  plan hang ''
  as_tester scripts/known-bug --playdead "$PLAYDEAD" ./toy >output 2>&1 &
  eventually test -e /run/plan/hanging
  kill -TERM $!
  wait $! && status=0 || status=$?
  [ "$status" = 3 ]
  grep -q 'INCONCLUSIVE: interrupted' output
  ends 1 pgrep -x sleep
  [ "$(ls /run/netns)" = a ]
  has_no_rules
  test -s target/known-bugs/toy-*/bug-1/events.jsonl
  prints_nothing find target ! -user tester
}
