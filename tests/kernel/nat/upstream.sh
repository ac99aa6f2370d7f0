#!/usr/bin/env bash
# Faults in a namespace whose traffic is NATed by another namespace, as a pod's is by its node.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/nat/helpers.sh"

a_dead_backend_is_silent_through_a_service_and_only_for_the_client() {
  ends 0 playdead dead-host 10.0.0.3 --netns n1 -v
  says "also has rules on this host"
  seen=$(service 1)
  is TimeoutError ask 1 10.96.0.1 81 udp leaked
  is "n3 n4" service 2
  ends 1 grep leaked /run/n3-server.log
  playdead heal --no-require-hits --netns n1
  node_is_clean
  eventually is "n3 n4" service 1
  # The neighbour entry stays valid, as it does at first after a power loss.
  ip -n n3 addr flush dev eth0
  is "TimeoutError n4" echo "$seen"
  is "$seen" service 1
}

# tier: slow
test_a_dead_backend_is_silent_through_a_service_and_only_for_the_client_bridged() {
  node bridged
  publish
  a_dead_backend_is_silent_through_a_service_and_only_for_the_client
}

test_a_dead_backend_is_silent_through_a_service_and_only_for_the_client_bridged_with_masquerade() {
  node bridged
  publish
  masquerade
  a_dead_backend_is_silent_through_a_service_and_only_for_the_client
}

# tier: slow
test_a_dead_backend_is_silent_through_a_service_and_only_for_the_client_routed() {
  node routed
  publish
  a_dead_backend_is_silent_through_a_service_and_only_for_the_client
}

# tier: slow
test_a_dead_backend_is_silent_through_a_service_and_only_for_the_client_routed_with_masquerade() {
  node routed
  publish
  masquerade
  a_dead_backend_is_silent_through_a_service_and_only_for_the_client
}

a_dead_process_closes_and_refuses_through_a_service() {
  observe() {
    ask 1 10.96.0.1 81 wait >by-service &
    ask 1 10.0.0.3 8080 wait >direct &
    eventually grep -q n3 by-service
    eventually grep -q n3 direct
    "$@" >said 2>&1
    eventually awk 'END { exit NR < 4 }' by-service direct
    # shellcheck disable=SC2046 # One argument per word.
    echo $(
      cat by-service direct
      service 1
      ask 1 10.96.0.1 81 udp
    )
  }
  ask 2 10.96.0.1 81 wait >bystander &
  eventually grep -q n3 bystander
  seen=$(observe playdead dead-process 10.0.0.3:8080 --netns n1)
  ends 0 cat said
  says "2 open connections closed"
  ends 1 grep -E "respond|could not" said
  is n3 cat bystander
  eventually is 1 sh -c "ip netns exec n3 ss -Htn state established | wc -l"
  ends 0 playdead probe
  is "n3 n4" service 2
  playdead heal --no-require-hits --netns n1
  is "n3 EOF n3 EOF ConnectionRefusedError n4 ConnectionRefusedError" echo "$seen"
  rm by-service direct
  is "$seen" observe signal KILL 3
}

# tier: slow
test_a_dead_process_closes_and_refuses_through_a_service_bridged() {
  node bridged
  publish
  a_dead_process_closes_and_refuses_through_a_service
}

# tier: slow
test_a_dead_process_closes_and_refuses_through_a_service_bridged_with_masquerade() {
  node bridged
  publish
  masquerade
  a_dead_process_closes_and_refuses_through_a_service
}

# tier: slow
test_a_dead_process_closes_and_refuses_through_a_service_routed() {
  node routed
  publish
  a_dead_process_closes_and_refuses_through_a_service
}

# tier: slow
test_a_dead_process_closes_and_refuses_through_a_service_routed_with_masquerade() {
  node routed
  publish
  masquerade
  a_dead_process_closes_and_refuses_through_a_service
}

# tier: slow
test_a_dead_process_on_the_node_closes_a_connection_through_a_service() {
  node bridged
  publish
  ask 1 10.96.0.1 81 wait >open &
  eventually grep -q n3 open
  playdead dead-process 10.0.0.3:8080
  eventually grep -q EOF open
}

a_dead_host_on_the_node_keeps_new_connections_on_the_dead_backend() {
  for options in "" "--with 10.0.0.1"; do
    # Without a neighbour entry, a bridge drops the SYN before conntrack stores it, in a real failure too.
    eventually is "n3 n4" service 1
    playdead dead-host 10.0.0.3 $options
    is "TimeoutError n4" service 1
    ip neigh change 10.0.0.3 dev "$(ip -j route get 10.0.0.3 | jq -r '.[0].dev')" nud stale
    is "TimeoutError n4" service 1
    playdead heal --no-require-hits
  done
}

# tier: slow
test_a_dead_host_on_the_node_keeps_new_connections_on_the_dead_backend_bridged() {
  node bridged
  publish
  a_dead_host_on_the_node_keeps_new_connections_on_the_dead_backend
}

# tier: slow
test_a_dead_host_on_the_node_keeps_new_connections_on_the_dead_backend_bridged_with_masquerade() {
  node bridged
  publish
  masquerade
  a_dead_host_on_the_node_keeps_new_connections_on_the_dead_backend
}

# tier: slow
test_a_dead_host_on_the_node_keeps_new_connections_on_the_dead_backend_routed() {
  node routed
  publish
  a_dead_host_on_the_node_keeps_new_connections_on_the_dead_backend
}

# tier: slow
test_a_dead_host_on_the_node_keeps_new_connections_on_the_dead_backend_routed_with_masquerade() {
  node routed
  publish
  masquerade
  a_dead_host_on_the_node_keeps_new_connections_on_the_dead_backend
}

# tier: slow
test_other_kinds_and_ipv6_apply_through_a_service() {
  node bridged
  publish
  # The client's own rules have already applied the loss to direct traffic. This comes first, because the faults below
  # leave connections to the Service that keep retransmitting.
  playdead lossy 10.0.0.3 --percent 50 --netns n1
  ip netns exec n1 ping -c 40 -i 0.01 -W 0.1 10.0.0.3 || true
  node_faults | jq -en 'input | length == 1 and .[0].hits.to.packets + .[0].hits.from.packets == 0'
  playdead heal --netns n1

  under() {
    playdead $1 --netns n1
    is "$2" "${@:3}"
    playdead heal --no-require-hits --netns n1
  }
  eventually is "n3 n4" service 1 fd96::1
  under "dead-host fd00::3" "TimeoutError n4" service 1 fd96::1
  under "dead-process [fd00::3]:8080" "ConnectionRefusedError n4" service 1 fd96::1
  under "hung-process 10.0.0.3:8080" "TimeoutError n4" service 1
  under "unreachable 10.0.0.3" "OSError n4" service 1
  under "lossy 10.0.0.3 --percent 100" TimeoutError ask 1 10.96.0.1 81
  under "dead-host 10.0.0.3:9" "n3 n4" service 1
  under "dead-host 10.0.0.2/31" "TimeoutError n4" service 1
}

# tier: slow
test_a_backend_on_the_node_itself_is_cut() {
  node bridged
  publish
  nft add rule inet proxy pre ip daddr 10.96.0.2 tcp dport 443 dnat ip to 10.0.0.254:8080
  /usr/bin/python3 server.py node >/dev/null 2>&1 &
  eventually is node ask 1 10.96.0.2 443
  playdead dead-host 10.0.0.254:8080 --netns n1
  is TimeoutError ask 1 10.96.0.2 443
  playdead dead-process 10.0.0.254:8080 --netns n1 --replace
  is ConnectionRefusedError ask 1 10.96.0.2 443
  is node ask 2 10.96.0.2 443
}

# tier: slow
test_only_a_destination_of_dnat_gets_rules_on_the_node() {
  node bridged
  adds_nothing() {
    ends 0 playdead dead-host "$1" --netns n1
    [[ $said != *NAT* ]]
    node_is_clean
    playdead heal --no-require-hits --netns n1
  }
  adds_rules() {
    playdead dead-host "$1" --netns n1
    is dead-host on_node
    playdead heal --no-require-hits --netns n1
  }
  adds_nothing 10.0.0.3
  for kind in nft legacy; do
    iptables-$kind -t nat -A PREROUTING -p tcp -d 10.96.0.1 -j DNAT --to 10.0.0.3:8080
    ip6tables-$kind -t nat -A PREROUTING -p tcp -d fd96::1 -j DNAT --to '[fd00::3]:8080'
    adds_rules 10.0.0.3
    adds_rules fd00::3
    adds_nothing 10.96.0.1
    adds_nothing 10.0.0.4
    adds_nothing 10.0.0.1
    iptables-$kind -t nat -F
    ip6tables-$kind -t nat -F
  done
  nft 'add table ip t; add chain ip t c { type nat hook prerouting priority 0; }'
  nft 'add rule ip t c ip daddr 10.96.0.1 dnat to 10.0.0.3'
  adds_rules 10.0.0.3
  adds_nothing 10.96.0.1
}

# tier: slow
test_the_rules_on_the_node_share_the_lifetime_of_the_fault() {
  node bridged
  publish
  left() { node_faults | jq -en "input | length == 1 and .[0].left_ms $1"; }
  playdead dead-host 10.0.0.3 --netns n1 --name f --for 1h --json |
    jq -en 'input | .name == "f" and (.faults | length == 1)'
  playdead dead-host 10.0.0.3 --netns n1 --name f --for 2h
  left "> 3600000"
  playdead renew f --for 3h --netns n1
  left "> 7200000"
  playdead renew f --for 1ms --netns n1
  eventually is "" on_node
  is "n3 n4" service 1
  playdead heal --no-require-hits f --netns n1
  node_is_clean

  "$PLAYDEAD" dead-host 10.0.0.3 --netns n1 --hold &
  eventually is dead-host on_node
  playdead heal --no-require-hits --netns n1
  node_is_clean
  "$PLAYDEAD" dead-host 10.0.0.3 --netns n1 --hold &
  eventually is dead-host on_node
  kill -KILL $!
  eventually node_is_clean

  "$PLAYDEAD" flap dead-process 10.0.0.3:8080 --netns n1 --down 1s --up 1s &
  for expected in ConnectionRefusedError n3 ConnectionRefusedError; do eventually is $expected ask 1 10.96.0.1 81; done
  kill $!
  wait $!
  node_is_clean

  # The pod is gone.
  playdead dead-host 10.0.0.3 --netns n1
  ip netns del n1
  ends 0 playdead heal --no-require-hits
  says ".nat-"
  node_is_clean
}

# tier: slow
test_the_rules_on_the_node_fall_back_on_an_old_kernel() {
  node bridged
  publish
  export PLAYDEAD_KERNEL_LACKS=all
  ends 0 playdead dead-host 10.0.0.3:8080 --netns n1 --no-require-hits -- true
  says "can reach another backend"
  "$PLAYDEAD" dead-host 10.0.0.3 --netns n1 --hold --no-require-hits &
  eventually is dead-host on_node
  # Together these outlast the lease that stands in for an owner table.
  for _ in 1 2 3; do is TimeoutError ask 1 10.96.0.1 81; done
  kill -KILL $!
  eventually is n3 ask 1 10.96.0.1 81
  "$PLAYDEAD" flap dead-process 10.0.0.3:8080 --netns n1 --down 1s --up 1s --no-require-hits &
  for expected in ConnectionRefusedError n3 ConnectionRefusedError; do eventually is $expected ask 1 10.96.0.1 81; done
  kill $!
  wait $!
  node_is_clean
}

# tier: slow
test_replacing_and_rolling_back_include_the_rules_on_the_node() {
  node bridged
  publish
  playdead lossy 10.0.0.3 --percent 0.01 --name on-node
  playdead dead-host 10.0.0.3 --netns n1
  playdead dead-process 10.0.0.3:8080 --netns n1 --replace --name f
  is "dead-process lossy" on_node
  for peer in 10.0.0.3:8080 10.0.0.9:8080; do
    ends 1 playdead hush $peer --netns n1 --replace --name f --then false
    says "rolled back"
    is "dead-process lossy" on_node
    is ConnectionRefusedError ask 1 10.96.0.1 81
  done
  playdead dead-host 10.0.0.9 --netns n1 --replace --name f
  is lossy on_node
  ends 2 playdead dead-host 10.0.0.9 --name f.nat-0123abcd
  says reserved
}

# tier: slow
test_status_and_probe_notice_that_the_rules_on_the_node_are_gone() {
  node bridged
  publish
  playdead dead-host 10.0.0.3 --netns n1
  playdead lossy 10.0.0.3 --percent 0.01 --replace --name on-node
  is "dead-host lossy" on_node
  playdead status --netns n1 --json | jq -en 'input.faults[0].stale == null'
  playdead heal --no-require-hits
  ends 0 playdead status --netns n1
  says "rules in the NAT namespace are gone"
  ends 3 playdead probe --netns n1
  says "rules in the NAT namespace are gone"
}

# tier: slow
test_hits_on_the_node_count_and_removing_its_rules_is_noticed() {
  node bridged
  publish
  under() { ends "$1" playdead dead-process 10.0.0.3:8080 --netns n1 --require-hits --privileged "${@:2}"; }
  request="ip netns exec n1 /usr/bin/python3 client.py tcp 10.96.0.1 81 hello"
  under 3 -- true
  under 0 -- $request
  nodes 1
  echo 'require-hits = true' >>nodes.toml
  ends 3 scenario 'fault = "dead-process 10.0.0.3:8080 --node n1 --for 1h"' "run.command = '$request'" \
    'run.command = "nft delete $(nft list tables | grep playdead)"'
  says "ended early"
}

a_partition_delivers_no_request_through_a_service() {
  nodes 4
  for options in "" "--replace" "--replace --one-way"; do
    playdead partition n3 n1 --nodes nodes.toml $options
    is TimeoutError ask 1 10.96.0.1 81 udp leaked
    is "n3 n4" service 2
    [ -n "$options" ] || ends 0 playdead probe --nodes nodes.toml
  done
  is "TimeoutError n4" service 1
  playdead heal --no-require-hits --nodes nodes.toml
  node_is_clean
  eventually is n3 ask 1 10.96.0.1 81 udp healed
  ends 1 grep leaked /run/n3-server.log
}

# tier: slow
test_a_partition_delivers_no_request_through_a_service_bridged() {
  node bridged
  publish
  a_partition_delivers_no_request_through_a_service
}

# tier: slow
test_a_partition_delivers_no_request_through_a_service_bridged_with_masquerade() {
  node bridged
  publish
  masquerade
  a_partition_delivers_no_request_through_a_service
}

# tier: slow
test_a_partition_delivers_no_request_through_a_service_routed() {
  node routed
  publish
  a_partition_delivers_no_request_through_a_service
}

# tier: slow
test_a_partition_delivers_no_request_through_a_service_routed_with_masquerade() {
  node routed
  publish
  masquerade
  a_partition_delivers_no_request_through_a_service
}

# tier: slow
test_a_partition_cuts_masqueraded_traffic_between_local_or_remote_nodes() {
  node routed
  nft 'add table ip t; add chain ip t c { type nat hook postrouting priority 100; }'
  nft 'add rule ip t c oifname p3 masquerade'
  nodes 3
  sed 's/netns = "/via = "ip netns exec /' nodes.toml >remote.toml
  for file in nodes.toml remote.toml; do
    ends 0 playdead partition n1 n3 --nodes $file --for 1h -v
    says "also has rules"
    is TimeoutError ask 1 10.0.0.3 8080 udp leaked
    is n3 ask 2 10.0.0.3 8080
    playdead heal --no-require-hits --nodes $file
    node_is_clean
    eventually is n3 ask 1 10.0.0.3 8080
  done
  ends 1 grep leaked /run/n3-server.log
}

# tier: slow
test_a_pod_that_cannot_see_its_node_gets_a_warning_with_the_command_that_works() {
  node bridged
  publish
  is n3 ask 1 10.96.0.1 81
  in_container() { ip netns exec n1 unshare --pid --fork --mount-proc env "$@" "$PLAYDEAD" dead-host 10.0.0.3; }
  ends 0 in_container -u KUBERNETES_SERVICE_HOST
  [[ $said != *NAT* ]]
  ends 0 in_container KUBERNETES_SERVICE_HOST=10.96.0.1
  says '`playdead dead-host 10.0.0.3 --with 10.0.0.1` on the node'
  is n3 ask 1 10.96.0.1 81
  playdead dead-host 10.0.0.3 --with 10.0.0.1
  is TimeoutError ask 1 10.96.0.1 81

  # The node is visible, but its Services do not use NAT rules.
  nft flush ruleset
  ends 0 ip netns exec n1 env KUBERNETES_SERVICE_HOST=10.96.0.1 "$PLAYDEAD" dead-host 10.0.0.3
  says "its ClusterIP too"
}

# tier: slow
test_the_lockout_guard_checks_the_rules_on_the_node() {
  node bridged
  publish
  nft add rule inet proxy pre ip daddr 10.96.0.2 tcp dport 22 dnat ip to 10.0.0.254:8080
  /usr/bin/python3 server.py node >/dev/null 2>&1 &
  eventually is node ask 1 10.96.0.2 22
  ask 1 10.96.0.2 22 wait >login &
  eventually grep -q node login
  port=$(ip netns exec n1 ss -Htn state established | grep -Po '10.0.0.1:\K[0-9]+')
  over_ssh() { SSH_CONNECTION="10.0.0.1 $port 10.0.0.254 8080" playdead dead-host 10.0.0.254:8080 --netns n1 "$@"; }
  ends 2 over_ssh
  says "would cut off the SSH connection"
  node_is_clean
  ends 0 over_ssh --allow-lockout
}

# tier: slow
test_a_sudo_session_holds_and_heals_the_rules_on_the_node() {
  source "$TESTS/kit/src/sudo.sh"
  node bridged
  publish
  as_tester playdead dead-host 10.0.0.3 --netns n1 -- sh -c 'until [ -e done ]; do sleep 0.05; done' &
  eventually is dead-host on_node
  is TimeoutError ask 1 10.96.0.1 81
  touch ./done
  wait $!
  node_is_clean
}

# tier: slow
test_a_fault_on_a_server_cuts_a_masqueraded_client() {
  node routed
  nft 'add table ip t; add chain ip t c { type nat hook postrouting priority 100; }'
  nft 'add rule ip t c oifname p3 masquerade'
  playdead dead-host 192.0.2.1 --netns n3
  node_is_clean
  ends 0 playdead dead-host 10.0.0.1 --netns n3 -v
  says "also has rules"
  is TimeoutError ask 1 10.0.0.3 8080 udp leaked
  is n3 ask 2 10.0.0.3 8080
  playdead heal --no-require-hits --netns n3
  node_is_clean
  eventually is n3 ask 1 10.0.0.3 8080
  ends 1 grep leaked /run/n3-server.log
}

test_a_fault_on_a_local_process_adds_no_rules_on_the_node() {
  node bridged
  publish
  playdead dead-process 127.0.0.1:8080 --netns n3
  node_is_clean
}

# tier: slow
test_a_strict_heal_counts_the_hits_through_a_service() {
  node routed
  publish
  playdead dead-process 10.0.0.3:8080 --netns n1
  ends 3 playdead heal --netns n1 --strict
  playdead dead-process 10.0.0.3:8080 --netns n1
  service 1
  ends 0 playdead heal --everywhere --strict
  node_is_clean
}
