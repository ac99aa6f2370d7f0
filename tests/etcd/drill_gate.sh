#!/usr/bin/env bash
# What CI reads of `playdead drill --etcd`: its exit code and its record. `src/drill/options/gate.rs` has the rest.

source "$TESTS/kit/src/etcd_drill.sh"

brief=(--etcd --down 6s --recover-within 10s --every 500ms)

test_an_accepted_round_joins_the_default_ones_but_not_those_of_kinds() {
  drill 0 --etcd --dry-run --accept 'restore, election' -- true
  holds '[.plan[1:][].text] | length == 16 and .[-3] == "restore"'
  drill 0 --etcd --dry-run --accept restore --kinds 'election, dead-host' -- true
  holds '[.plan[1:][].text] == ["election", "dead-host"]'
  drill 2 --etcd --accept forgotten -- true
}

# tier: slow
test_a_service_that_starts_only_once_leaves_the_start_rounds_untested() {
  drill 3 "${brief[@]}" --kinds all-refused,start-alone --request ./works.sh --out record -- \
    sh -c 'mkdir "$PLAYDEAD_WORK/initialized" && exec ./agent.py'
  holds '[.rounds[1:][] | [.result, .code, .notes]] == [["passed", "ok", []], ["untested", "starts-only-once", []]]'
  grep -q 'failures="1"' record/junit.xml
  grep -q '^hint: .*--setup' record/junit.xml
  grep -q '^start-alone .* UNTESTED' record/summary.md
  not grep FAILED record/summary.md
}

# tier: slow
test_a_sound_election_is_skipped_in_every_view() {
  drill 0 "${brief[@]}" --kinds long-outage,start-alone --request 'curl -s 127.0.0.1:8000/lock | grep .' \
    --setup 'etcdctl get lock' --out record -- ./variants.py Elects --ttl 5
  holds '[.rounds[1:][] | select(.result == "skipped" and .code == "catch-up-unproven")] | length == 2'
  [ "$(grep -c '<skipped message="skipped: ' record/junit.xml)" = 2 ]
  grep -q '^long-outage .* skipped: ' record/summary.md
  grep -q '^long-outage: skipped: ' record/timeline.svg
  # The fault of a start round precedes all of its requests.
  grep -q '<title>start-alone' record/timeline.svg
}

# tier: slow
test_a_service_is_not_the_only_writer_if_setup_has_written_a_key() {
  drill 3 "${brief[@]}" --kinds long-outage --request 'curl -s 127.0.0.1:8000/lock | grep .' \
    --setup 'etcdctl put peer up' -- ./variants.py Elects --ttl 5
  holds '.rounds[1] | .result == "untested" and .code == "catch-up-unproven"'
}

# tier: slow
test_a_lock_does_not_excuse_a_watch_of_other_keys() {
  drill 3 "${brief[@]}" --kinds start-alone --request 'curl -s 127.0.0.1:8000/lock | grep .' -- \
    ./agent.py --ttl 5 --defect skips-first-read
  holds '.rounds[1] | .result == "untested" and .code == "catch-up-unproven"'
}

# kubernetes#68039
# tier: slow
test_an_accepted_round_shows_the_services_first_and_last_lines_and_its_resources() {
  ends 0 playdead drill "${brief[@]}" --kinds all-refused --accept all-refused --request ./works.sh -- \
    sh -c 'echo starting; exec ./variants.py SpinsAndLeaks'
  says 'FAILED (accepted): exited' $'service: attempt 1\n  service: ...' 'service: giving up' 'of a core' 'MiB' \
    'drill: passed; 1 known failure accepted'
}

# tier: slow
test_accept_does_not_excuse_a_round_that_could_not_run() {
  drill 3 "${brief[@]}" --kinds all-refused,all-silent --accept all-refused,all-silent --request ./works.sh -- \
    sh -c 'mkdir "$PLAYDEAD_WORK/initialized" && exec ./agent.py --ttl 3 --defect exits-when-alone'
  holds '[.rounds[1:][] | [.code, .accepted]] == [["exited", true], ["service-down", false]]'
}

# tier: slow
test_accept_does_not_excuse_a_lab_that_breaks_in_the_last_round() {
  drill 3 "${brief[@]}" --timeout 15s --kinds all-refused --accept all-refused --request ./works.sh \
    --privileged --when-alone 'pkill -KILL -x etcd; false' -- ./agent.py
  holds '.rounds[1] | .code == "etcd-unhealthy" and .accepted == false'
}

# The second start kills the members, and then fails.
# tier: slow
test_an_accepted_start_round_does_not_hide_a_lab_that_breaks() {
  drill 3 "${brief[@]}" --timeout 15s --kinds all-refused,start-alone --accept start-alone --request ./works.sh --privileged -- \
    sh -c 'mkdir "$PLAYDEAD_WORK/initialized" && exec ./agent.py; pkill -KILL -x etcd; false'
  holds '[.rounds[1:][].code] == ["ok", "etcd-unhealthy"]'
}

# tier: extra
test_the_default_rounds_that_a_better_request_would_test_are_untested() {
  drill 3 --etcd --jobs 3 --down 8s --every 500ms --request http://127.0.0.1:8000/config -- \
    ./agent.py --ttl 5 --defect skips-first-read
  holds '[.rounds[] | select(.result == "untested" and .code == "catch-up-unproven").kind] ==
    ["long-outage", "start-alone"]'
}
