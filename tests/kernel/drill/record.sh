#!/usr/bin/env bash
# What the report and the record of `playdead drill` keep of a round.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/drill/helpers.sh"

# tier: slow
test_the_log_of_a_chatty_client_has_the_fault_and_the_heal() {
  # The flood ends before the client starts.
  drill 0 --down 2s --timeout 2m --kinds dead-process --ok '^ok' --error refused --out record -- \
    sh -c 'seq -f "noise %01000.0f" 6000; exec client 10.0.0.1'
  ends 0 grep -v 'noise 0\{100\}' record/output/2.txt
  says 'lines omitted]' 'playdead: the fault is active' refused 'playdead: healed'
  grep -q 'noise 0*1$' record/output/2.txt
}

# tier: slow
test_a_full_disk_loses_no_output_unless_the_report_says_so() {
  mkdir /run/full
  mount -t tmpfs -o size=4k tmpfs /run/full
  not cp /dev/zero /run/full/filler
  drill_to() {
    TMPDIR=/run/full playdead drill 10.0.0.1:7000 --down 2s --settle 300ms --kinds dead-process --out "$1" -- client 10.0.0.1
  }
  ends 0 drill_to record
  says 'record saved in record'
  grep -q 'stderr: .*refused' record/output/2.txt

  ends 1 drill_to /run/full/record
  says 'incomplete record in /run/full/record' 'No space left'
  umount /run/full
}

test_the_output_of_a_client_is_not_printed_as_a_workflow_command() {
  drill 1 -- sh -c 'echo "##[error]x" >&2; exit 7'
  says 'code 7: ##\[error]x'
  holds '.failed[0] | contains("code 7: ##[error]x")'
  not grep -F '##[' drill.json drill.log
}

# tier: slow
test_junit_has_the_rounds_that_ended_together_before_sigkill() {
  "$PLAYDEAD" drill 10.0.0.1:7000 --down 2s --settle 300ms --kinds dead-process,dead-host,hung-process,forgotten \
    --jobs 2 --out record -- client 10.0.0.1 --timeout 0.7 &
  # With two jobs, the last round begins after the baseline and two other rounds have ended.
  eventually jq -se 'any(.event == "begin" and .step == "5")' record/events.jsonl
  kill -KILL $!
  eventually is_clean $!
  python3 -c 'from xml.etree.ElementTree import parse
cases = parse("record/junit.xml").iter("testcase")
assert sum(case.find("error") is None and case.find("skipped") is None for case in cases) >= 3'
}
