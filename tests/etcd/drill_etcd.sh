#!/usr/bin/env bash
# `playdead drill --etcd` with the agent of examples/agent. `src/drill/tests/etcd.rs` covers the exact limits,
# and `src/drill/tests/etcd_replay.rs` the verdicts of recorded drills. These tests cover what the runner does.

source "$TESTS/kit/src/etcd_drill.sh"
source "$TESTS/kit/src/sudo.sh"

start_agent() {
  ETCD_ENDPOINTS=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379 daemon agent.log "$@"
  agent=$daemon_pid
}

# tier: slow
test_one_command_runs_the_service_in_a_lab_as_the_caller_and_removes_the_lab() {
  sudoers 'ALL ALL=(ALL) NOPASSWD: ALL'
  # A nodes file that is only found does not name the cluster.
  echo 'nodes.a = { addresses = ["10.9.9.9"], check = "etcd" }' >playdead.toml
  ends 0 as_tester sudo "$PLAYDEAD" drill --etcd --down 9s --kinds dead-process --request ./works.sh --out record \
    --when-alone false -- sh -c 'echo "$(id -u) $ETCD_ENDPOINTS $ETCDCTL_ENDPOINTS"; exec ./agent.py'
  says 'the service' 'EACH SECOND' 'ok, failover after' '--when-alone does not run' '[1/1, about 1 min left]' \
    'drill: passed; not run: hung-process, ' 'start-alone, restore, --always, --when-alone ['
  endpoints=10.77.0.11:2379,10.77.0.12:2379,10.77.0.13:2379
  grep -rqF "$(as_tester id -u) $endpoints $endpoints" record
  grep -q 'name="dead-process"' record/junit.xml
  grep -q '2 dead-process' record/timeline.svg
  has_no_lab
}

test_a_service_that_exits_without_etcd_fails() {
  drill 3 --etcd --down 5s --every 1s --kinds all-refused --request ./works.sh -- \
    ./agent.py --ttl 3 --defect exits-when-alone
  holds '.rounds[1] | .result == "failed" and .code == "exited"'
  has_no_lab
}

test_a_signal_or_a_crash_leaves_no_lab() {
  for signal in INT KILL; do
    set -m
    "$PLAYDEAD" drill --etcd --request ./works.sh -- ./agent.py >drill.log 2>&1 &
    set +m
    eventually grep -q 'starting the service' drill.log
    # Other commands do not take the lab for theirs.
    ends 1 playdead quorum
    says 'no lab is running'
    kill "-$signal" $!
    not wait $!
    eventually has_no_lab
  done
}

# tier: slow
test_a_service_or_a_check_that_does_not_work_without_a_fault_is_an_error() {
  drill 1 --etcd --request ./works.sh -- sh -c 'echo no config; exit 7'
  grep -q 'exited with code 7: no config' drill.log
  drill 1 --etcd --max-gap 1s --down 3s --timeout 10s --request true --always 'echo never; false' -- sleep 100
  grep -q -- '--always fails without a fault: exit 1: never' drill.log
  has_no_lab
}

# tier: slow
test_the_sound_agent_passes_a_partition_a_flap_and_total_outages_in_one_run() {
  # This request waits even if its write has failed.
  sed -i 's/ || exit$//' works.sh
  drill 0 --etcd --every 500ms --max-gap 9s --down 10s --kinds no-quorum,flap-process,all-silent,all-restart \
    --request 'echo $ETCDCTL_ENDPOINTS >>/run/endpoints; ./works.sh' --always ./owns-its-lock.sh \
    --when-alone ./has-no-lock.sh -- sh -c 'echo >>/run/starts; exec ./agent.py'
  results_are 'no-quorum:passed flap-process:passed all-silent:passed all-restart:passed'
  holds '[.rounds[] | select(.kind == "flap-process" and .result == "passed")] | length == 1'
  holds '.rounds[1] | .members == ["etcd1"] and (.each_second | test("^[.x]+\\|[.x]{10,}\\|[.x]+$"))'
  # The requests avoid the member without a quorum.
  [ "$(uniq /run/endpoints | sed -n 2p)" = 10.77.0.12:2379,10.77.0.13:2379 ]
  [ "$(wc -l </run/starts)" = 1 ]
}

# The agent answers from its cache, and the request's own traffic with etcd is not the agent's.
# tier: slow
test_an_election_fails_an_unused_leader_and_then_the_member_in_use() {
  PLAYDEAD_TEST_RECORDINGS=1 drill 3 --etcd --every 500ms --down 9s --kinds election --out record \
    --request 'etcdctl get x; curl -f 127.0.0.1:8000' -- ./agent.py --defect pinned --ttl 100
  holds '[.rounds[1:][] | [.result, .members == ["etcd1"]]] == [["passed", false], ["untested", true]]'
  holds '.rounds[2] | .code == "cached" and (.hint | test("writes a key"))'
  # The agent has never used the first victim, so no hint may tell it to return there.
  cat record/output/*.json | jq -es 'map(.[1].before.avoided) == [[], []]'
}

# tier: slow
test_a_crash_after_the_last_recovery_fails_the_round_and_shows_its_cause() {
  ends 3 playdead drill --etcd --down 10s --kinds all-refused --request ./works.sh --out record -- ./variants.py CrashesLate
  says 'FAILED: exited' 'after the heal' 'service: panic: send on closed channel' 'log: record/output/2.txt'
  not grep -q main.go <<<"$said"
}

# The request fails from the second warm-up on, when all-refused has been judged.
# tier: slow
test_damage_between_two_rounds_is_blamed_on_the_earlier_one() {
  request='[ "$(grep -c "waiting for a steady" drill.log)" -lt 2 ] || { echo broken; exit 1; }; ./works.sh'
  drill 3 --etcd --every 500ms --down 5s --kinds all-refused,dead-host --request "$request" -- ./agent.py
  results_are 'all-refused:passed dead-host:failed'
  holds '.rounds[2] | .code == "late-damage" and .caused_by == "all-refused" and (.hint | test("--settle"))'
  holds '.rounds[2].reasons[0] | test("^between all-refused and .*stopped working: .*broken")'
  [ "$(grep -c 'fault active' drill.log)" = 1 ]
}

# tier: slow
test_drill_stops_if_its_one_restart_of_the_service_fails() {
  drill 3 --etcd --down 5s --kinds all-refused,dead-host,election --request ./works.sh -- \
    sh -c 'echo >>/run/starts; mkdir /run/initialized && exec ./agent.py --ttl 3 --defect exits-when-alone'
  holds '[.rounds[1:][].code] == ["exited", "service-down", "not-run"]'
  holds '.rounds[2].reasons[0] | test("restarted.*File exists")'
  [ "$(wc -l </run/starts)" = 2 ]
}

# The lost watch has no events, and the fault drops its close.
# tier: slow
test_a_lost_watch_is_untested_and_the_service_is_restarted_for_the_next_round() {
  drill 3 --etcd --down 6s --kinds all-silent,dead-host --request ./works.sh -- ./variants.py LosesWorker
  holds '[.rounds[1:][].code] == ["watches-missing", "watches-missing"]'
  grep -q 'restarting it' drill.log
}

# tier: slow
test_a_hung_member_renews_no_lease_and_causes_no_election() {
  drill 3 --etcd --down 13s --kinds hung-process --request ./works.sh --always ./owns-its-lock.sh -- sh -c '
    etcdctl move-leader "$(etcdctl member list | grep ", etcd1," | cut -d, -f1)" && exec ./variants.py WaitsForRenewal'
  holds '.rounds[1] | .code == "check-failed" and .failed_check == "--always"'
  holds '.rounds[1].contacted | any(. == {endpoint: "10.77.0.11:2379", proto: "tcp"})'
  grep -q 'moving the leadership from etcd1' drill.log
}

# etcdctl keeps its connection to the isolated member, and its last frame there gets no reply.
# tier: extra
test_the_lease_of_etcdctl_moves_away_from_a_member_without_a_quorum() {
  drill 0 --etcd --max-gap 12s --kinds no-quorum -- \
    sh -c 'exec etcdctl lease keep-alive "$(etcdctl lease grant 9 | cut -d" " -f2)"'
}

# tier: slow
test_a_watch_and_a_lease_on_different_members_each_get_their_turn() {
  sed 's/^        lease = None/        etcd.members = etcd.members[2:]\n&/' agent.py >split.py
  drill 3 --etcd --every 500ms --down 10s --kinds dead-process --request ./works.sh \
    --always '[ -n "$(etcdctl get lock)" ]' -- python3 split.py --ttl 6
  holds '[.rounds[1:][] | .members[0] + ":" + .result] == ["etcd1:passed", "etcd3:failed"]'
}

# tier: slow
test_a_url_names_the_cluster_of_a_running_service_and_gives_no_access_to_the_members() {
  start_cluster
  start_agent ./agent.py
  ends 3 playdead drill --etcd=etcd://10.0.0.1:2379 --down 8s --kinds hung-process,no-quorum,election,all-restart \
    --scope "pid:$agent" --request ./works.sh
  says 'etcd at m1, m2, m3' 'ok, failover' '3 of 4 rounds' '--kinds hung-process'
  kill -0 "$agent"
  has_no_rules
}

# tier: slow
test_a_nodes_file_gives_access_and_a_namespace_can_be_the_service() {
  start_cluster
  # The agent's exit is expected, so its shell ends well.
  start_agent ip netns exec n4 sh -c './agent.py --defect exits-when-alone --ttl 9 || true'
  drill 3 --etcd --nodes nodes.toml --netns n4 --max-gap 9s --down 11s \
    --kinds no-quorum,all-restart,all-refused,dead-host \
    --request 'ip netns exec n4 curl -f 127.0.0.1:8000/config' --privileged
  results_are 'no-quorum:passed all-restart:untested all-refused:failed dead-host:untested'
  holds '.rounds[-3] | .unavailable and (.reasons[0] | test("no kill command"))'
  holds '.rounds[-2].code == "exited"'
  becomes 'n1:yes/yes n2:yes/yes n3:yes/yes'
}

# tier: slow
test_remote_members_are_cut_off_and_restarted_by_their_commands() {
  start_cluster
  : >nodes.toml
  for i in 1 2 3; do
    # The member's command line, for its start command.
    xargs -0 printf '%q ' <"/proc/$(cat /run/n$i.pid)/cmdline" >"/run/n$i.command"
    # Like ssh, this prefix does not pass on the caller's proxy, which etcd would use for its peers.
    cat >>nodes.toml <<END
[nodes.n$i]
via = "env -u http_proxy -u https_proxy ip netns exec n$i"
addresses = ["10.0.0.$i"]
check = "etcd"
commands.kill = 'kill -9 \$(cat /run/n$i.pid)'
commands.start = 'setsid sh -c "echo \\$\\$ >/run/n$i.pid; exec \$(cat /run/n$i.command)" >/dev/null 2>&1 &'
END
  done
  first=$(cat /run/n1.pid)
  drill 0 --etcd --nodes nodes.toml --every 500ms --down 10s --kinds no-quorum,election,all-restart \
    --request ./works.sh -- ./agent.py
  results_are 'no-quorum:passed election:passed all-restart:passed'
  [ "$(cat /run/n1.pid)" != "$first" ]
  becomes 'n1:yes/yes n2:yes/yes n3:yes/yes'
  for i in 1 2 3; do signal KILL $i; done
}

test_bad_options_get_one_line() {
  refuses() { ends 2 playdead drill "${@:2}" && says "$1"; }
  refuses 'needs --etcd' db:1 --kinds no-quorum -- true
  refuses 'not a round of --etcd' --etcd --kinds slow -- true
  refuses 'name the cluster' --etcd --scope pid:1 --request true
  refuses 'name the cluster' --etcd --netns n1 -- true
  refuses 'name the service' --etcd=etcd://10.0.0.1:2379 --request true
  refuses 'remove either' --etcd=etcd://10.0.0.1:2379 --scope pid:1 -- true
  refuses 'only to the private cluster' --etcd=etcd://10.0.0.1:2379 --etcd-binary /bin/true -- true
  refuses 'expected etcd://' --etcd ./service
  refuses 'is empty' --etcd --always ' ' -- true
  refuses 'is empty' --etcd --setup '' -- true
  for option in --setup --always --when-alone; do refuses "$option" db:1 "$option" false -- true; done
  refuses 'needs a COMMAND' --etcd=etcd://10.0.0.1:2379 --scope pid:1 --request true --kinds start-alone
  refuses '--max-gap and --notice-within must not exceed --down' --etcd --max-gap 30s --down 20s -- true
  ends 0 playdead drill --etcd --dry-run -- true
  says flap-host all-silent
  has_no_lab
}
