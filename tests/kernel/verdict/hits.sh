#!/usr/bin/env bash
# `--require-hits` counts only the traffic of clients.

source "$TESTS/kit/src/cluster.sh"

test_router_solicitations_and_multicast_reports_are_no_hits() {
  hosts 2
  nodes 2
  eventually sh -c 'ip -n n1 addr show eth0 scope link -tentative | grep -q inet6'
  ends 3 playdead dead-host --nodes nodes.toml n1 --require-hits --privileged -- sh -ec '
          for n in 1 2; do
            ip -n n$n addr add ff05::$n/128 dev eth0 autojoin
            ip -n n$n addr add 239.0.0.$n/32 dev eth0 autojoin
            ip netns exec n$n python3 -Ic "if True:
              import socket, time
              icmp = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
              while icmp.connect_ex((\"ff02::1\", 0, 0, socket.if_nametoindex(\"eth0\"))): time.sleep(0.05)
              icmp.send(bytes([133, 0, 0, 0, 0, 0, 0, 0]))"
          done'
  says 'matched no packets'
}

test_duplicate_address_detection_is_no_hit() {
  hosts 2
  nodes 2
  ends 3 playdead dead-host --nodes nodes.toml n1 --require-hits --privileged -- sh -ec '
          ip -n n1 addr add fd00::1/64 dev eth0
          while ip -n n1 addr show eth0 tentative | grep -q inet6; do sleep 0.05; done'
  says 'matched no packets'
}
