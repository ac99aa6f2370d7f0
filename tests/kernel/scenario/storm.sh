#!/usr/bin/env bash
# A storm that tested nothing does not pass.

source "$TESTS/kit/src/cluster.sh"

hosts 2
nodes 2 'check.command = "true"'
options="--nodes nodes.toml --seed 1 --privileged --kinds dead-host --quiet-end 60s --out o"
storm() {
  rm -rf o
  playdead storm $options "$@"
}
junit_fails_with() { grep -q 'failures="1" errors="0"' o/junit.xml && grep -q "<failure message=\"[^\"]*$1" o/junit.xml; }
untested="no fault was injected, so nothing was tested"

test_a_command_that_exits_before_the_first_fault_fails_the_storm() {
  reason="$untested: COMMAND exited before the first fault"
  ends 3 storm --every 10m -- true
  says "FAILED $reason"
  [[ $said != *passed* && $said != *warning* ]]
  junit_fails_with "$reason"
  ends 3 storm --every 10m --json -- true
  jq -en --arg reason "$reason" 'input | .outcome == "unmet" and (.failed | length == 1 and (.[0] | startswith($reason)))' <<<"$said"
  ends 7 storm --every 10m -- sh -c 'exit 7'
  says "$reason" "exit code 7"
}

# tier: slow
test_a_storm_fails_if_its_command_exits_during_the_only_fault() {
  nodes 2 'check.command = "test ! -e down", commands = { kill = "touch down", start = "rm down", pause = "touch down", resume = "rm down" }'
  reason="no fault lasted as planned, so nothing was tested: COMMAND exited during the first fault"
  # The fault is planned to last at least 2 s.
  cut_short() {
    playdead storm --nodes nodes.toml --seed 1 --privileged --every 8s --kinds "$1" --out "$1$2" -- \
      sh -c "until grep -Eq 'event.:.(fault|node)' $1$2/events.jsonl; do sleep 0.05; done; exit $2"
  }
  for kind in dead-host kill; do
    ends 3 cut_short $kind 0
    says "FAILED $reason"
  done
  ends 7 cut_short pause 7
  says "FAILED $reason"
  grep -q "<failure message=\"$reason" dead-host0/junit.xml
}

# tier: slow
test_only_the_fault_that_the_commands_exit_cut_short_needs_no_hit() {
  cat >client <<'END'
await_fault() { until [ "$(grep -c '"event":"fault"' "$1/events.jsonl")" -ge "$2" ]; do sleep 0.05; done; }
await_fault "$1" 1
[ "$1" = idle ] || for n in 1 2; do ping -c 1 -W 0.1 10.0.0.$n; done
until grep -q '"event":"healed"' "$1/events.jsonl"; do sleep 0.05; done
await_fault "$1" $(($(grep -c '"event":"fault"' "$1/events.jsonl") + 1))
END
  two_faults() {
    playdead storm --nodes nodes.toml --seed 1 --privileged --kinds dead-host --every 5s --out "$1" -- \
      sh client "$1"
  }
  ends 0 two_faults busy
  says "COMMAND has exited, so this fault ends early" "matched no packets"
  ends 3 two_faults idle
  says "COMMAND has exited, so this fault ends early" "FAILED step"
}

# tier: slow
test_a_storm_fails_if_its_only_fault_ended_early() {
  restart_nodes='until grep -q \"event\":\"fault\" o/events.jsonl; do sleep 0.05; done
    for ns in n1 n2; do ip netns delete $ns; ip netns add $ns; done
    until [ -e "$PLAYDEAD_WORK/quiet" ]; do sleep 0.05; done'
  ends 3 storm --every 6s --for 7s -- sh -c "$restart_nodes"
  says "FAILED no fault lasted as planned, so nothing was tested: the faults ended early"
}

# tier: slow
test_a_storm_fails_if_its_command_breaks_the_cluster_after_the_recovery() {
  nodes 2 'check.command = "[ ! -e /run/work/broken ]"'
  ends 3 playdead storm --nodes nodes.toml --privileged --every 2s --for 3s --quiet-end 10s --out o -- \
    sh -c 'until grep -q \"event\":\"expect\" o/events.jsonl; do sleep 0.05; done; touch broken'
  says "FAILED after COMMAND exited: n1 has no quorum"
}

# tier: slow
test_a_storm_without_a_command_fails_if_every_fault_was_overdue() {
  nodes 2 'check.http = "/", client-port = 80'
  for i in 1 2; do
    spawn $i http python3 -m http.server 80
    eventually curl -so /dev/null 10.0.0.$i
  done
  "$PLAYDEAD" storm $options --every 4s --for 5s >log 2>&1 &
  # The first state of the members is recorded just before the storm's clock starts.
  eventually grep -q '"event":"member"' o/events.jsonl
  requests=$(grep -c GET /run/n1-http.log)
  is_under_way() { [ "$(grep -c GET /run/n1-http.log)" -gt "$requests" ]; }
  eventually is_under_way
  kill -STOP $!
  sleep 7
  kill -CONT $!
  code=0
  wait $! || code=$?
  [ $code = 3 ] || fail "$(cat log)"
  grep -q "FAILED $untested: the faults were overdue" log
  junit_fails_with "$untested"
}

# tier: slow
test_a_storm_fails_if_a_fault_matched_no_packet() {
  one_fault="until grep -q '\"event\":\"healed\"' o/events.jsonl; do sleep 0.05; done"
  ends 0 storm --every 1s --no-require-hits -- sh -c "$one_fault"
  says "note: the storm injected " " of 3599 planned faults"
  grep -q "^Note: the storm injected $(grep -c '"event":"healed"' o/events.jsonl) of 3599 planned faults" o/summary.md
  ends 3 storm --every 1s -- sh -c "$one_fault"
  says "FAILED step" "matched no packets"
  junit_fails_with "matched no packets"
  ends 7 storm --every 1s -- sh -c "$one_fault; exit 7"
  for host in 1 2; do spawn "$host" ping ping -i 0.01 "10.0.0.$((3 - host))"; done
  ends 0 storm --every 1s --for 4s
}

test_a_storm_starts_only_on_a_healthy_cluster() {
  nodes 2 'check.command = "test -e up"'
  sed -i '1s/test -e up/true/' nodes.toml
  mv nodes.toml playdead.toml
  short_storm() { playdead storm --privileged --every 10m --quiet-end "$@" -- touch ran; }
  ends 3 short_storm 1ms --out o
  says "FAILED the cluster was unhealthy before the storm, so no fault was injected: n2 has no quorum" "--check NAME=none"
  junit_fails_with "unhealthy before the storm"
  [ ! -e ran ]

  ends 3 short_storm 60s --check n2=none
  rm ran
  ends 3 short_storm 0s
  rm ran

  (eventually grep -q 'waiting up to' late/events.jsonl && touch up) &
  ends 3 short_storm 10m --out late
  says "waiting up to" "COMMAND exited before the first fault"
  rm ran
}

test_the_record_has_the_command_that_replays_the_storm() {
  plan() { head -1 "$1/events.jsonl" | jq -ce '[.seed, .plan] | select(all)'; }
  random='--nodes nodes.toml --kinds dead-host,partition,lossy --every 10m --for 10h'
  ends 3 playdead storm --out first $random -- sh -c 'printf "%s|" "$@" >>words' sh "it's  a" '$HOME' $'x\ny' --out ''
  replay=$(head -1 first/events.jsonl | jq -r .replay)
  says "to replay this storm: $replay"
  says $' \'x\ny\' '
  [[ $(<first/summary.md) = *$'```sh\n'"$replay"$'\n```'* ]]
  in_junit='import sys, xml.etree.ElementTree as x; print(x.parse(sys.argv[1]).find(".//*[@name=\"replay\"]").get("value"))'
  [ "$(python3 -c "$in_junit" first/junit.xml)" = "$replay" ]
  mv words first-words
  ends 3 bash -c "${replay/ storm / storm --out second }"
  first_plan=$(plan first)
  [ "$first_plan" = "$(plan second)" ]
  cmp words first-words

  ends 3 playdead storm --seed=5 $random --out=third --json -- true --password hunter2 https://me:hunter2@db
  says '"replay":"' ' --json --seed 5 -- true --password '
  ends 1 grep -r hunter2 third - <<<"$said"
}
