#!/usr/bin/env bash
# Faults on kernels without the egress hook or owner tables.
#
# The tests force the fallback with `PLAYDEAD_KERNEL_LACKS`. To test detection on a real Linux 5.10, set that variable
# to the empty string and run them under `scripts/old-kernel`.

source "$TESTS/kit/src/cluster.sh"
export PLAYDEAD_KERNEL_LACKS=${PLAYDEAD_KERNEL_LACKS-all}
source "$TESTS/kit/src/echo.sh"

# Azure Linux 3 and Container-Optimized OS are built without `fib`, and Talos without `dup`.
use_managed_node() {
  PLAYDEAD_KERNEL_LACKS=${PLAYDEAD_KERNEL_LACKS/all/fib,dup}
}

# tier: slow
test_a_dead_host_is_as_silent_as_an_unplugged_one() {
  serve
  real=$(observe 'ip link set p2 nomaster')
  [ "$real" = 'silence silence silence' ]
  ip link set p2 master br0
  for place in "${PLACES[@]}"; do
    sees "$real" "playdead dead-host $place 10.0.0.2 fd00::2"
    ends 0 playdead probe $place --from n1
    ends 0 playdead heal $place --no-require-hits
    ip -n n1 neigh flush all
  done
  ends 0 playdead dead-host --netns n1 10.0.0.2
  says 'this kernel lacks egress rules: '
}

test_a_dead_process_looks_like_a_killed_one() {
  serve
  real=$(observe "$KILL_SERVER")
  [ "$real" = 'eof ECONNREFUSED ECONNREFUSED' ]
  serve
  for place in "${PLACES[@]}"; do
    sees "$real" "playdead dead-process $place 10.0.0.2:7000 [fd00::2]:7000"
    ends 0 playdead probe $place --from n1
    ends 0 playdead heal $place --no-require-hits
  done
  # The server must not keep a connection whose client has seen it close.
  exec 3<>/dev/tcp/10.0.0.2/7000
  echo >&3
  read -ru3
  ends 0 playdead dead-process --netns n2 10.0.0.2:7000
  prints_nothing ip netns exec n2 ss -Htn state established
}

# tier: slow
test_a_hung_process_looks_like_a_stopped_one() {
  serve
  real=$(observe 'kill -STOP $(cat /run/n2.pid)')
  [ "$real" = 'silence connected silence' ]
  signal CONT 2
  for place in "${PLACES[@]}"; do
    sees "$real" "playdead hung-process $place 10.0.0.2:7000 [fd00::2]:7000"
    ends 0 playdead heal $place --no-require-hits
  done
}

# tier: slow
test_hush_hides_a_killed_process() {
  for place in "${PLACES[@]}"; do
    serve
    sees 'silence silence silence' "playdead hush $place 10.0.0.2:7000 [fd00::2]:7000; $KILL_SERVER"
    ends 0 playdead probe $place --from n1
    ends 0 playdead heal $place --no-require-hits
  done
}

test_unreachable_and_rebooted_reject_without_send_errors() {
  serve
  sees 'ECONNRESET connected echo' 'playdead rebooted --netns n1 10.0.0.2 fd00::2'
  ends 0 playdead heal --netns n1 --no-require-hits
  ends 0 playdead unreachable --netns n1 10.0.0.2 fd00::2
  ends 0 playdead probe --netns n1
}

# Of 2000 datagrams, 1000 ± 22 are dropped. Rolling the dice twice would drop 1500.
test_lossy_drops_each_packet_at_the_requested_rate_without_send_errors() {
  ip netns exec n2 nft 'table inet t {
          chain c { type filter hook input priority 0; udp dport 9 counter drop; }; }'
  reachable
  ends 0 playdead lossy --netns n1 --percent 50% --proto udp 10.0.0.2
  ip netns exec n1 bash -ec 'exec 3>/dev/udp/10.0.0.2/9; for i in {1..2000}; do echo >&3; done'
  arrived=$(ip netns exec n2 nft list table inet t | grep -oP 'packets \K\d+')
  ((arrived > 850 && arrived < 1150))
  status_is ".[0].hits.to.packets == 2000 - $arrived"
}

# tier: slow
test_a_partition_cuts_local_and_remote_nodes() {
  serve
  nodes 2
  sees 'silence silence silence' 'playdead partition --nodes nodes.toml n1 n2'
  ends 0 playdead probe --nodes nodes.toml
  ends 0 playdead heal --nodes nodes.toml --no-require-hits
  for i in 1 2; do echo "nodes.n$i = { via = 'ip netns exec n$i' }"; done >remote.toml
  ends 1 playdead dead-host --nodes remote.toml --node n1 10.0.0.2 --privileged -- \
    ip netns exec n1 ping -qc1 -W1 10.0.0.2
  says 'this kernel lacks egress rules' '100% packet loss'
  reachable
}

# tier: slow
test_a_held_fault_outlasts_its_lease_and_ends_with_its_holder() {
  ends 1 playdead dead-host --netns n1 10.0.0.2 --privileged -- ip netns exec n1 ping -q -i0.2 -c1 -w5 10.0.0.2
  says 'owner tables' '100% packet loss'
  has_no_tables

  "$PLAYDEAD" dead-host --netns n1 10.0.0.2 --hold --no-require-hits --name held &
  eventually status_is ".[0] | .held and .holder_pid == $!"
  ends 1 playdead renew --netns n1 held --for 1h
  ends 0 playdead heal --netns n1 --no-require-hits
  wait $!
  has_no_tables

  "$PLAYDEAD" dead-host --netns n1 10.0.0.2 --hold --no-require-hits &
  eventually status_is '.[0].held'
  kill -KILL $!
  eventually reachable
  status_is '.[0] | (.held or .active) == false'
  ends 0 playdead heal --netns n1 --no-require-hits
  has_no_tables
}

test_a_session_can_repeat_its_fault_and_leaves_none_behind() {
  inject='{"do":"inject","require-hits":false,"kind":"dead-host","peers":["10.0.0.2"],"name":"db"}'
  printf '%s\n' "$inject" "$inject" | playdead session --netns n1 >replies
  jq -es 'map(.ok.name) == ["db", "db"]' replies
  has_no_tables

  # A session does not handle the SIGTERM from `heal`.
  "$PLAYDEAD" session --netns n1 < <(
    echo "$inject"
    sleep infinity
  ) &
  eventually status_is '.[0].held'
  ends 0 playdead heal --netns n1 --no-require-hits
  has_no_tables
}

test_a_holder_that_was_stopped_for_longer_than_its_lease_fails() {
  ends 3 playdead dead-host --netns n1 10.0.0.2 --privileged -- sh -c '
          kill -STOP $PPID
          ip netns exec n1 ping -q -i0.2 -c1 -w$DEADLINE 10.0.0.2
          kill -CONT $PPID'
  says 'ended early: its lease expired'
  has_no_tables
}

# tier: slow
test_a_flap_outlasts_its_lease_and_ends_with_its_holder() {
  "$PLAYDEAD" flap dead-host --netns n1 10.0.0.2 --down 1h --up 1s &
  eventually status_is '.[0] | .held and .active'
  ends 1 ip netns exec n1 ping -q -i0.2 -c1 -w5 10.0.0.2
  kill -KILL $!
  eventually reachable
  ends 0 playdead heal --netns n1 --no-require-hits
  ends 0 playdead flap dead-host --netns n1 10.0.0.2 --down 100ms --up 100ms --cycles 3 --no-require-hits
  has_no_tables
}

test_a_scenario_records_the_rules_that_it_used() {
  nodes 2
  cat - nodes.toml >scenario.toml <<<'steps = [
          { fault = "dead-host 10.0.0.2 --node n1" },
          { run = { command = "ip netns exec n1 ping -c1 -W1 10.0.0.2 | grep 100%" } },
        ]'
  ends 0 playdead run scenario.toml --privileged --out record
  ends 0 cat record/rules/*
  says 'table inet'
  ends 1 grep -E 'hook egress|flags owner' record/rules/*
  has_no_tables
}

test_doctor_and_dry_runs_show_the_fallback() {
  playdead doctor --netns n1 --json | jq -en 'input | .usable and
          (.findings[] | select(.what == "kernel") |
            .state == "limited" and .found == "lacks egress,owner,cgroup,inner")'
  playdead dead-process --netns n1 10.0.0.2:7000 --dry-run >rules.nft
  ends 1 grep -E 'hook egress|@ih' rules.nft
  ip netns exec n1 nft -cf rules.nft
  PLAYDEAD_KERNEL_LACKS=egres ends 2 playdead dead-host 10.0.0.2
  says 'unknown feature "egres"'
  ip -n n1 link set lo down
  ends 1 playdead dead-host --netns n1 10.0.0.2
  says 'needs the loopback device'
  has_no_tables
}

# WSL2's kernel is built without `fwd`, the socket expression and the bridge family.
# tier: slow
test_a_kernel_without_optional_modules_uses_the_ip_stack_only() {
  PLAYDEAD_KERNEL_LACKS=egress,socket,bridge,arp
  serve
  for place in n1 n2; do
    sees 'eof ECONNREFUSED ECONNREFUSED' "playdead dead-process --netns $place 10.0.0.2:7000 [fd00::2]:7000"
    ends 0 playdead heal --netns $place --no-require-hits
  done
  sees 'silence silence silence' 'playdead dead-host --netns n1 10.0.0.2 fd00::2'
  [ "$(ip netns exec n1 nft list tables | cut -d' ' -f2)" = inet ]
  ends 0 playdead dead-host 10.0.0.2
  says 'traffic between bridge ports may pass'
}

# tier: slow
test_a_managed_node_without_fib_and_dup_shows_the_real_failures() {
  use_managed_node
  playdead doctor --netns n1 --json | jq -en 'input | .usable and
          (.findings[] | select(.what == "kernel") | .found == "lacks fib,dup")'
  serve
  killed=$(observe "$KILL_SERVER")
  serve
  stopped=$(observe 'kill -STOP $(cat /run/n2.pid)')
  signal CONT 2
  for place in "${PLACES[@]}"; do
    sees "$killed" "playdead dead-process $place 10.0.0.2:7000 [fd00::2]:7000"
    ends 0 playdead probe $place --from n1
    ends 0 playdead heal $place --no-require-hits
    sees "$stopped" "playdead hung-process $place 10.0.0.2:7000 [fd00::2]:7000"
    ends 0 playdead heal $place --no-require-hits
    sees 'ECONNRESET connected echo' "playdead rebooted $place 10.0.0.2 fd00::2"
    ends 0 playdead heal $place --no-require-hits
    for kind in unreachable dead-host; do
      ends 0 playdead $kind $place 10.0.0.2 fd00::2
      ends 0 playdead probe $place --from n1
      ends 0 playdead heal $place --no-require-hits
    done
    ip -n n1 neigh flush all
  done
}

# tier: slow
test_a_managed_node_without_fib_and_dup_still_tells_its_own_traffic_from_that_of_others() {
  use_managed_node
  serve
  ends 0 playdead dead-host --netns n2 10.0.0.2 --direction to
  ends 1 reachable
  ends 0 playdead heal --netns n2 --no-require-hits
  ends 0 playdead unreachable --netns n2 10.0.0.2
  ends 0 ip netns exec n2 ping -c1 -W30 10.0.0.2
  ends 0 playdead heal --netns n2 --no-require-hits
  ends 1 playdead lossy --netns n1 10.0.0.2 --percent 100 --direction from --privileged -- \
    ip netns exec n1 ping -c1 -W1 10.0.0.2

  # A device that is added later has no egress hook, so the packet itself is rejected.
  ends 0 playdead dead-process --netns n1 10.1.0.2:7000
  says 'this kernel lacks packet copies'
  ip -n n1 link add late up type veth peer name late netns n2
  ip -n n1 addr add 10.1.0.1/24 dev late
  ip -n n2 addr add 10.1.0.2/24 dev late
  ip -n n2 link set late up
  ends 1 ip netns exec n1 bash -c ': </dev/tcp/10.1.0.2/7000'
  says 'Connection refused'
  ends 0 playdead heal --netns n1 --no-require-hits

  ip -n n1 neigh flush all
  ends 0 playdead slow --netns n1 10.0.0.2 --delay 50ms --privileged -- ip netns exec n1 ping -c1 10.0.0.2
  [[ $said =~ time=([0-9]+) ]]
  ((BASH_REMATCH[1] >= 100))
  ends 4 playdead slow --netns n1 127.0.0.1:7000 --delay 50ms -- true
  says CONFIG_NFT_DUP_IPV4
}

test_the_rules_for_a_managed_node_load_with_nft() {
  export PLAYDEAD_KERNEL_LACKS=fib,dup
  for kind in dead-host dead-process hung-process unreachable rebooted 'lossy --percent 5'; do
    playdead $kind --netns n2 10.0.0.2:7000 [fd00::1]:7000 --dry-run >rules.nft
    ends 1 grep -wE 'fib|dup' rules.nft
    ip netns exec n2 nft -cf rules.nft
  done
}
