#!/usr/bin/env bash
# How `playdead drill` starts and ends: bad input, broken clients, signals and privileges.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/drill/helpers.sh"

test_bad_input_gets_one_line_before_the_client_starts() {
  while IFS='|' read -r code arguments message; do
    ends "$code" playdead drill $arguments -- touch ran
    says "$message"
    [ "$(wc -l <<<"$said")" = 1 ]
  done <<'END'
2|10.0.0.1|dead-process needs a port
2|10.0.0.1:7000 --kinds lossy|invalid value
2|10.0.0.1:7000 --ok (|unclosed group
2|10.0.0.1:7000 --error=|the pattern is empty
2|10.0.0.1:7000 --notice-within 11s --down 10s|must not exceed --down
2|10.0.0.1:7000 --max-gap 11s --down 10s|--max-gap must not exceed --down
2|10.0.0.1:7000 --stuck-within 0s|too short
2|10.0.0.1:7000 --down 0s|too short
2|10.0.0.1:7000 --delay 1s|add slow to --kinds
2|10.0.0.1:7000 --inside|--inside needs exactly one
2|10.0.0.1:7000 --jobs 0|invalid value
2|10.0.0.1:7000 --jobs 2 --scope pid:1|cannot use another scope
2|10.0.0.1:7000 --jobs 2 --netns n3|add --inside
2|10.0.0.1:7000 --jobs 2 --request true|cannot be used with --request
2|10.0.0.1:7000 --request localhost:8000|must start with http://
2|10.0.0.1:7000 --request true --every 20s|shorter than --down
2|10.0.0.1:7000 --request true --judge lines|cannot be used with
2|10.0.0.1:7000 --every 1s|--request
2|10.0.0.1:7000 --user no-such-user|unknown user
1|10.0.0.1:7000 --netns typo|typo
1|10.0.0.1:7000 --out /run/bin|not empty
END
  ends 2 playdead drill 10.0.0.1:7000
  ends 2 playdead drill 10.0.0.1:7000 -- ''
  ends 0 playdead drill 10.0.0.1 --kinds power-cycle,dead-host,power-cycle --dry-run -- touch ran
  says '2       power-cycle 10.0.0.1 for 20.00 s' rebooted '3       dead-host' 'table inet'
  [ "$(grep -c '^from ' <<<"$said")" = 3 ]
  [ ! -e ran ]
}

# tier: slow
test_a_client_that_does_not_work_gets_an_error_and_no_fault() {
  fails() {
    rm -rf record
    drill 1 --down 1500ms --out record "${@:2}"
    says "$1"
    holds '.outcome == "broken"'
    jq -se 'all(.event != "fault")' record/events.jsonl
  }
  fails 'does not work without a fault: it exited with code 127' -- ./no-such-program
  fails 'exited with code 7: no postgres://me:***@db' -- \
    sh -c 'echo banner; sleep 0.1; echo no postgres://me:pw@db >&2; exit 7'
  fails 'it printed nothing' --timeout 1s -- sleep 1000
  fails 'its last output was: unfinished' --timeout 3s -- sh -c 'printf unfinished; sleep 1000'
  fails 'no steady successes within 3.0 s' --timeout 3s -- sh -c 'echo banner; sleep 1000'
  fails 'reports an error without a fault: warning' -- \
    sh -c 'client 10.0.0.1 & while sleep 1; do echo warning >&2; done'
  fails 'increase --down' -- sh -c 'while echo ok; do sleep 2.5; done'
  fails 'stopped working before dead-process: it exited with code 9' --timeout 5s -- \
    sh -c 'mkdir once || exit 9; client 10.0.0.1'
}

# tier: slow
test_a_closed_port_ends_the_drill_before_any_fault() {
  for peer in 10.0.0.1:7001 localhost:7000; do
    for command in 'client 10.0.0.1' 'client 10.0.0.3' 'sleep 1000'; do
      drill 1 --down 1h -- $command
      says "nothing listens at $peer"
      holds '.outcome == "broken" and .rounds == []'
    done
  done

  # A UDP server refuses TCP.
  spawn 3 udp /usr/bin/python3 -c 'import socket, time; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(("", 7001)); time.sleep(1000)'
  has_udp_server() { ip netns exec n3 ss -Huln | grep -q 7001; }
  eventually has_udp_server
  peer=10.0.0.3:7001 drill 3 --down 1s --kinds dead-host -- sh -c 'while sleep 0.05; do echo row; done'
}

# tier: slow
test_a_silent_client_that_listens_is_told_about_requests() {
  drill 1 --timeout 5s -- stand-in web 10.0.0.1
  [ "$(grep -c 'port 8000.*--request http://localhost:8000/' <<<"$said")" = 2 ]
  drill 1 --timeout 5s --request http://localhost:8001/ -- stand-in web 10.0.0.1
  says refused 'listens on port 8000'
}

# tier: slow
test_a_flood_of_output_needs_bounded_memory_and_disk_space() {
  drill 0 --down 2s --kinds dead-process --ok '^ok' --error refused --out record -- sh -c '
            yes noise >&2 & client 10.0.0.1 & sleep 1; grep VmHWM /proc/$PPID/status >memory; wait'
  [ "$(awk '{ print $2 }' memory)" -lt 200000 ]
  [ "$(stat -c %s record/output/2.txt)" -lt 5000000 ]
}

# tier: slow
test_neither_client_nor_fault_survives_a_signal_or_a_closed_stdout() {
  stubborn='trap "" TERM; sleep 1000 & client 10.0.0.1'
  for signal in INT:1 KILL:137; do
    env --default-signal playdead drill 10.0.0.1:7000 --down 2s --settle 300ms --kinds forgotten -- \
      sh -c "$stubborn" &
    eventually has_fault
    kill "-${signal%:*}" $!
    code=0
    wait $! || code=$?
    [ $code = "${signal#*:}" ]
    eventually is_clean $!
  done
  "$PLAYDEAD" drill 10.0.0.1:7000 --down 3s --settle 300ms --kinds dead-process -- \
    sh -c 'trap "echo terminated >&2; exit 1" TERM; sleep 1000 & client 10.0.0.1 & wait' > >(true) 2>&1 &
  wait $!
  eventually is_clean $!
}

# tier: slow
test_healing_the_fault_from_outside_does_not_pass() {
  "$PLAYDEAD" drill 10.0.0.1:7000 --json --down 3s --settle 300ms --kinds dead-host -- \
    client 10.0.0.1 >drill.json &
  eventually has_fault
  playdead heal
  code=0
  wait $! || code=$?
  [ $code = 1 ]
  holds '.outcome == "interrupted" and [.rounds[].kind] == ["no-fault"]'
  eventually is_clean $!
}

# tier: slow
test_a_fault_that_ends_early_fails_the_round() {
  "$PLAYDEAD" drill 10.0.0.1:7000 --json --down 3s --settle 300ms --kinds dead-process --netns n3 --inside -- \
    client 10.0.0.1 >drill.json &
  has_target_fault() { ip netns exec n3 nft list tables | grep playdead- >/dev/null; }
  eventually has_target_fault
  ip netns del n3
  ip netns add n3
  code=0
  wait $! || code=$?
  [ $code = 3 ]
  each_fault '.result == "untested" and (.reasons[0] | test("ended early.*restarted"))'
}

# tier: slow
test_an_overlapping_fault_survives_a_power_cycle() {
  nodes 3
  playdead dead-host n1:9 --nodes nodes.toml --node n3 --name other
  ends 0 playdead drill n1 --nodes nodes.toml --node n3 --inside --down 3s --kinds power-cycle -- \
    client n1 --timeout 0.7
  says 'timed out'
  [ "$(ip netns exec n3 nft list tables | cut -d' ' -f3 | sort -u)" = playdead-other ]
}

# tier: slow
test_a_user_with_sudo_rights_keeps_their_environment() {
  source "$TESTS/kit/src/sudo.sh"
  export MARK=kept
  report='echo "$(id -un) $MARK" >identity; echo banner >/dev/stdout
            exec client 10.0.0.1 --timeout 0.7 2>/dev/stderr'
  as_tester playdead drill 10.0.0.1:7000 --json --down 3s --settle 300ms --kinds dead-process,power-cycle \
    --out record -- sh -c "$report" >drill.json
  each_fault '.result == "passed" and .errors > 0 and .packets[0] > 0'
  [ "$(cat identity)" = "tester kept" ]
  rm identity
  SUDO_UID=$(id -u tester) drill 0 --down 3s --kinds dead-process -- sh -c "$report"
  [ "$(cat identity)" = "tester kept" ]

  as_tester playdead drill 10.0.0.1:7000 --down 2s --settle 300ms --kinds forgotten -- client 10.0.0.1 &
  eventually has_fault
  kill -KILL $!
  eventually is_clean $!

  ends 4 as_tester playdead drill 10.0.0.1:7000 --netns n3 --inside -- touch ran
  says 'use sudo'
  sudoers
  ends 4 as_tester playdead drill 10.0.0.1:7000 -- touch ran
  says sudoers.d
  [ ! -e ran ]
}

# tier: slow
test_the_tables_and_replacements_of_a_drill_are_not_reported_as_problems() {
  spawn 3 server client serve
  eventually client 10.0.0.3 --once
  doctor='nft list tables >tables; "$PLAYDEAD" doctor >findings; exec client 127.0.0.1 --timeout 0.5'
  peer=localhost:7000 drill 0 --down 2s --kinds power-cycle --netns n3 --inside --privileged -- sh -c "$doctor"
  [[ $said != *replaced* ]]
  grep -q observer tables
  grep -q 'other tables' findings
  ends 1 grep observer findings
}
