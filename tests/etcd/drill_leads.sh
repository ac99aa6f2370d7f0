#!/usr/bin/env bash
# `playdead drill --etcd --leads`. Each mechanism runs once here. `src/drill/leaders/judge/tests.rs` has the rules, and
# `src/drill/tests/leaders_replay.rs` every defect of the agent.

source "$TESTS/kit/src/etcd_drill.sh"

pair=(--etcd --leads ./is-leader.sh)

# A service without an election, which only talks to etcd.
poller='while sleep 0.2; do curl -s etcd1:2379/version >/dev/null; done'
first_leads='[ "$PLAYDEAD_COPY" = copy1 ]'

has_left_nothing() {
  has_no_lab && prints_nothing find "${TMPDIR:-/tmp}" -maxdepth 1 -name 'playdead-run-*' && ! pgrep -f '^sleep 300'
}

# is_refused TEXT ARGUMENT...
is_refused() {
  ends 2 playdead drill "${@:2}"
  says "$1"
}

test_bad_options_are_refused() {
  echo 'nodes.a = { addresses = ["127.0.0.1"], check = "etcd" }' >nodes.toml
  is_refused 'private cluster' --etcd=etcd://127.0.0.1:2379 --leads true -- true
  is_refused 'private cluster' --etcd --nodes nodes.toml --leads true -- true
  is_refused 'needs --leads' --etcd --kinds dead-host,leader-frozen -- true
  is_refused 'needs --leads' --etcd --accept Both-Alone -- true
  is_refused 'needs --etcd' 127.0.0.1:1 --kinds leader-blips -- true
  is_refused 'two containers' --etcd --leads true -- docker run --name app app
  is_refused 'is empty' --etcd --leads ' ' -- true
  is_refused 'needs --server' --etcd --leads true --kinds server-restart -- true
  is_refused '--leads needs --etcd or --server COMMAND instead of PEER' 127.0.0.1:1 --leads true -- true
  is_refused '--leads needs --etcd or --server' --leads true
  is_refused '--leads' --etcd --ready true -- true
  is_refused 'COMMAND' --etcd --leads true --request true
  for check in --always --when-alone; do is_refused 'add --request' --etcd --leads true $check true -- true; done
  is_refused '--ttl' --etcd --leads true --ttl 0s -- true
}

rounds_of() { playdead drill --etcd --leads true --dry-run --json "$@" -- true | jq -r '[.plan[].text] | join(",")'; }

test_the_default_rounds_depend_on_a_request() {
  local pairs=leader-cut-off,leader-no-quorum,leader-frozen,standby-cut-off,both-alone,leader-blips
  pairs+=,both-forgotten,leader-restarts,three-copies
  [ "$(rounds_of)" = $pairs ]
  [[ $(rounds_of --request true --always true) == "no fault,dead-process,"*",start-alone,$pairs" ]]
  [ "$(rounds_of --request true --kinds both-alone,Both-Alone)" = both-alone ]
  [ "$(rounds_of --kinds leader-blips,dead-host)" = 'no fault,dead-host,leader-blips' ]
}

# tier: slow
test_a_pair_that_proves_nothing_ends_the_drill() {
  ends 1 playdead drill --etcd --leads true -- sh -c "$poller"
  says 'both copies lead'
  ends 1 playdead drill --etcd --leads 'echo not me; false' --timeout 2s -- sh -c "$poller"
  says 'neither copy leads' 'not me'
  ends 1 playdead drill --etcd --leads "$first_leads" --timeout 2s -- sleep 300
  says 'not connected to etcd'
  ends 1 playdead drill --etcd --leads "$first_leads" -- sh -c "$first_leads || { echo locked; exit 1; }; $poller"
  says 'copy2 does not stay up' locked
  ends 1 playdead drill --etcd --leads "$first_leads && [ \$((\$(date +%s) % 3)) != 0 ]" --ttl 2s --timeout 5s -- sh -c "$poller"
  says 'in a row without a fault'

  # etcd would never say yes for both.
  ends 1 playdead drill --etcd --setup 'etcdctl put leader copy1' --ttl 2s \
    --leads '[ "$(etcdctl get leader --print-value-only)" = "$PLAYDEAD_COPY" ]' -- sh -c "$poller"
  says '--leads contacts etcd'
  ends 1 playdead drill --etcd --leads './is-leader.sh && etcdctl get lock' -- ./agent.py
  says '--leads contacts etcd'

  ends 2 playdead drill --etcd --setup 'etcdctl lease grant 30' --leads "$first_leads" -- sh -c "$poller"
  says 'no lease' --ttl
  ends 2 playdead drill "${pair[@]}" -- ./agent.py --ttl 61
  says 61s --ttl
  has_left_nothing
}

# tier: slow
test_the_sound_agent_passes_every_round() {
  cat >start.sh <<'END'
#!/bin/sh -e
# The agent leaves the process group, so only the cgroup finds it.
starts=$(cat "$PLAYDEAD_WORK/starts")x
echo "$starts" >"$PLAYDEAD_WORK/starts"
touch "$PLAYDEAD_SHARED/$PLAYDEAD_COPY"
echo "$PLAYDEAD_JOB $(hostname) $PLAYDEAD_COPY $PLAYDEAD_ADDRESS $starts $(ls "$PLAYDEAD_SHARED" | xargs)" >>"starts.$PLAYDEAD_JOB"
setsid ./agent.py --ttl 6 &
wait
END
  drill 0 "${pair[@]}" --jobs 6 --etcd-tls --etcd-auth --setup 'touch "$PLAYDEAD_WORK/starts"' -- sh -e start.sh
  # After a timeout, the agent uses two members, and leader-no-quorum has two turns.
  turns=$(jq '.rounds | length' drill.json)
  holds '[.rounds[0, 1].kind, .rounds[-7:][].kind] == ["leader-cut-off", "leader-no-quorum", "leader-frozen",
    "standby-cut-off", "both-alone", "leader-blips", "both-forgotten", "leader-restarts", "three-copies"]'
  holds '.rounds[1:-7] | all(.kind == "leader-no-quorum") and (map(.members[0]) | unique | length) == length'
  holds 'all(.rounds[]; .code == "ok" and .ttl_ms == 6000 and .both_led_ms == 0 and .copies[].exits == [])'
  holds 'all(.rounds[] | select(.kind != "leader-blips"); .takeover_after_kill_ms > 3000)'
  holds '.rounds[-7].copies[0].each_second | test("^L+\\|-{7,}\\|")'
  holds '.rounds[-1].copies | length == 3 and (.[1].each_second | test("^\\.+\\|\\.+-{10,}\\|"))'

  cat starts.* >starts
  [ "$(grep -c ' copy1 copy1 10.77.0.21 x copy1$' starts)" = "$turns" ]
  [ "$(grep -c ' copy2 copy2 10.77.0.22 x copy1 copy2$' starts)" = "$turns" ]
  [ "$(grep -c ' copy3 copy3 10.77.0.23 x copy1 copy2 copy3$' starts)" = 1 ]
  # Each round but leader-blips ends with a restart, and the last two rounds have one more.
  [ "$(grep -c ' xxx* copy1 copy2' starts)" = $((turns + 1)) ]
  [ "$(cut -d ' ' -f 1 starts | sort -u | xargs)" = '1 2 3 4 5 6' ]
  has_left_nothing
}

# tier: slow
test_one_report_has_the_rounds_of_one_copy_and_of_two() {
  # Each copy also listens at its own address. The cut-off leader must lose the other's.
  cat >start.sh <<'END'
python3 -m http.server --bind "$PLAYDEAD_ADDRESS" 8001 2>/dev/null &
while sleep 0.5; do curl -so /dev/null -m 0.5 copy2:8001 && echo reached || echo lost; done >"$PLAYDEAD_WORK/peer" &
exec ./agent.py --ttl 4 --defect trusts-expired-lock
END
  drill 3 "${pair[@]}" --jobs 2 --kinds leader-cut-off,dead-process,leader-blips --accept leader-blips --out record \
    --request ./works.sh --every 500ms --max-gap 5s --down 6s --recover-within 15s --settle 1s -- sh start.sh
  holds '[.rounds[] | "\(.kind):\(.code)"] ==
    ["no-fault:ok", "dead-process:ok", "leader-cut-off:two-leaders", "leader-blips:ok"]'
  holds '.rounds[2] | .both_led_ms > 3000 and .log == "output/3.txt"'

  [ "$(grep -oP '<testcase name="\K[a-z-]+(?=")' record/junit.xml | xargs)" = 'no-fault dead-process leader-cut-off leader-blips' ]
  grep -q '1 of 3 rounds did not pass' record/summary.md
  grep -q 'accepted, but now passing: leader-blips' record/summary.md
  grep -q 'copy2 leads' record/timeline.svg
  grep -q 'copy2 --leads: yes' record/output/3.txt
  [[ $(uniq record/work/leader-cut-off/copy1/peer | xargs) == *'reached lost reached'* ]]
  has_left_nothing
}

# tier: slow
test_each_member_in_use_gets_a_turn_that_outlasts_a_pause_of_the_leader() {
  # copy1's agent is sound, and uses etcd1. The loop beside it resumes after a pause if etcd3 still names the first
  # owner. The frequent requests put etcd1 first, and the health check at the start must not add a turn for etcd2.
  cat >start.sh <<'END'
etcdctl endpoint health
[ "$PLAYDEAD_COPY" = copy1 ] || ETCD_ENDPOINTS=etcd2:2379 exec ./agent.py --ttl 5
while sleep 0.3; do curl -s etcd1:2379/version >/dev/null; done &
while sleep 2; do
  owner=$(ETCDCTL_ENDPOINTS=etcd3:2379 etcdctl get lock --consistency s --print-value-only)
  if [ -n "$owner" ] && [ "$owner" = "${first:=$owner}" ] && ! ./is-leader.sh; then
    sleep 7
    touch "$PLAYDEAD_WORK/resumed"
  fi
done &
ETCD_ENDPOINTS=etcd1:2379 exec ./agent.py --ttl 5
END
  drill 3 --etcd --leads '[ -e "$PLAYDEAD_WORK/resumed" ] || ./is-leader.sh' --kinds leader-no-quorum -- sh start.sh
  holds '[.rounds[] | [.members[], .code]] == [["etcd1", "ok"], ["etcd3", "two-leaders"]]'
  holds 'all(.rounds[]; .members_in_use == ["etcd1", "etcd3"])'
  has_left_nothing
}

# While a copy is cut off, its check gives up as curl does with --max-time.
# tier: slow
test_a_check_that_gives_up_on_a_cut_off_leader_is_no_evidence() {
  cat >start.sh <<'END'
while sleep 0.2; do
  if curl -so /dev/null -m 0.5 etcd1:2379/version; then rm -f "$PLAYDEAD_WORK/hangs"; else touch "$PLAYDEAD_WORK/hangs"; fi
done &
exec ./agent.py --ttl 4
END
  drill 3 --etcd --leads 'if [ -e "$PLAYDEAD_WORK/hangs" ]; then sleep 1; exit 28; fi; ./is-leader.sh' \
    --kinds leader-cut-off -- sh start.sh
  holds '.rounds[0] | .code == "step-down-unseen" and .result == "untested" and (.hint | test("without etcd"))'
}

# tier: slow
test_a_copy_that_exits_is_restarted_and_one_that_stays_unready_fails() {
  # The standby exits under the cut, and is never ready in its second run.
  drill 0 "${pair[@]}" --kinds standby-cut-off --accept standby-cut-off --ready-within 10s \
    --ready '[ "$(wc -l <"$PLAYDEAD_WORK/runs")" = 1 ] || { echo stale; exit 1; }' -- \
    sh -c 'echo >>"$PLAYDEAD_WORK/runs"; setsid sleep 300 & exec ./agent.py --ttl 4 --defect exits-when-alone'
  holds '.rounds[0] | .code == "not-rejoined" and .accepted and (.reasons[0] | test("copy2 .*stale"))'
  holds '.rounds[0].copies | .[0].exits == [] and (.[1].exits[0] | test("lost etcd"))'
  holds '.rounds[0].notes | length == 1 and (.[0] | test("^copy2 .*left processes"))'
  has_left_nothing
}

# tier: slow
test_a_missed_fault_and_a_pause_of_drill_are_untested() {
  drill 3 --etcd --leads "$first_leads" --ttl 1s --kinds leader-blips --accept leader-blips -- \
    sh -c 'curl -s etcd1:2379/version; exec sleep 300'
  holds '.rounds[0].code == "not-affected"'

  "$PLAYDEAD" drill --json --etcd --leads "$first_leads" --ttl 3s --kinds leader-blips -- sh -c "$poller" \
    >drill.json 2>drill.log &
  eventually grep -q 'fault active' drill.log
  kill -STOP $!
  sleep 4
  kill -CONT $!
  not wait $!
  holds '.rounds[0].code == "paused"'
}

# tier: slow
test_a_frozen_copy_does_not_outlive_the_drill() {
  for signal in TERM KILL; do
    "$PLAYDEAD" drill "${pair[@]}" --kinds leader-frozen -- ./agent.py 2>"$signal.log" &
    eventually grep -q 'copy1 is frozen' "$signal.log"
    kill "-$signal" $!
    not wait $!
    eventually has_left_nothing
  done
}

# tier: slow
test_a_freeze_that_misses_is_untested() {
  install_snap
  drill 3 "${pair[@]}" --privileged --kinds leader-frozen -- ./snap ./agent.py --ttl 5
  holds '.rounds[0] | .result == "untested" and (.reasons[0] | test("freeze has missed"))'
  has_left_nothing
}
