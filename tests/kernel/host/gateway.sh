#!/usr/bin/env bash
# A dead or partitioned machine forwards nothing.

source "$TESTS/kit/src/cluster.sh"

test_a_dead_machine_bridges_nothing() {
  hosts 2
  sysctl -qw net.ipv4.ip_forward=0
  sysctl -qew net.bridge.bridge-nf-call-iptables=0
  eventually ip netns exec n1 ping -c1 -W1 10.0.0.2
  playdead dead-host 10.0.0.254
  ends 1 ip netns exec n1 ping -c1 -W0.3 10.0.0.2
  playdead heal --no-require-hits
  eventually ip netns exec n1 ping -c1 -W1 10.0.0.2
}

test_a_dead_loopback_address_spares_link_local_ipv6() {
  link a b
  ip -n a addr add fe80::a/64 dev eth0 nodad
  ip -n b addr add fe80::b/64 dev eth0 nodad
  eventually ip netns exec b ping -c1 -W1 fe80::a%eth0
  ends 0 playdead dead-host 127.0.0.9 --netns a
  [[ $said != *related* && $said != *"still reachable"* ]]
  ends 1 ip netns exec a ping -c1 -W0.3 127.0.0.9
  ends 0 ip netns exec b ping -c1 -W5 fe80::a%eth0
}
