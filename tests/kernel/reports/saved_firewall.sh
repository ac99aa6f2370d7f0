#!/usr/bin/env bash
# nft must be able to load a ruleset that it has listed during a fault.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/echo.sh"

KINDS=(dead-host dead-process hung-process hush 'lossy --percent 50' unreachable rebooted)
PORTS=(10.0.0.2:7000 '[fd00::2]:7000')
ln -s /proc/1/ns/net /run/netns/n0

# nft looks up cgroups only there, and `ip netns exec` would replace /sys.
mount --bind "$(findmnt -nt cgroup2 -o TARGET | sed -n 1p)" /sys/fs/cgroup

# save_and_load NAMESPACE: loads its ruleset into a new namespace with the same devices.
cat >/run/bin/save_and_load <<'END'
#!/bin/sh -e
nsenter "--net=/run/netns/$1" nft list ruleset >saved.nft
grep -q 'table inet playdead-' saved.nft
ip -n "$1" -brief link | sed -E '/^lo /d; s/^([^ @]+).*/link add \1 type veth/' >devices
unshare --net sh -ec 'ip -batch devices; nft -f saved.nft'
END
chmod +x /run/bin/save_and_load

# round_trip NAMESPACE FAULT...
round_trip() {
  ends 0 playdead_in "$@"
  save_and_load "$1" || fail "cannot load the listing of $*"
  ends 0 playdead heal --netns "$1" --no-require-hits
}

# print_sender_of_refusal ADDRESS: the kernel drops an ICMP error with a wrong checksum.
print_sender_of_refusal() {
  ip netns exec n1 python3 -Ic '
import select, socket, sys
family, level, recverr, address = (socket.AF_INET, socket.SOL_IP, 11, slice(20, 24))
if ":" in sys.argv[1]: family, level, recverr, address = (socket.AF_INET6, socket.IPPROTO_IPV6, 25, slice(24, 40))
client = socket.socket(family, socket.SOCK_DGRAM)
client.setsockopt(level, recverr, 1)
client.sendto(b"x", (sys.argv[1], 7000))
assert select.select([client], [], [], 60)[0]
[(_, _, error)] = client.recvmsg(9, 256, socket.MSG_ERRQUEUE)[1]
print(socket.inet_ntop(family, error[address]))' "$1"
}

test_a_restored_firewall_has_its_own_table_and_a_fault_that_works_and_heals() {
  serve
  ip netns exec n1 nft add table inet firewall
  ends 0 playdead dead-process --netns n1 "${PORTS[@]}" --for 1h --name db
  ip netns exec n1 nft list ruleset >saved.nft
  ip netns exec n1 nft flush ruleset
  ip netns exec n1 nft -f saved.nft
  ends 7 ip netns exec n1 curl -m 60 10.0.0.2:7000
  for peer in 10.0.0.2 fd00::2; do [ "$(print_sender_of_refusal $peer)" = $peer ]; done
  ends 0 playdead heal --netns n1 --no-require-hits db
  [ "$(ip netns exec n1 nft list tables)" = 'table inet firewall' ]
}

# tier: slow
test_every_kind_loads_with_and_without_a_lease() {
  for kind in "${KINDS[@]}"; do
    round_trip n1 $kind "${PORTS[@]}"
    round_trip n1 $kind "${PORTS[@]}" --for 1h
  done
  for kind in dead-host 'lossy --percent 50 --per-connection' unreachable rebooted; do
    round_trip n1 $kind 10.0.0.2 fd00::2 --for 1h
  done
  round_trip n1 dead-host 10.0.0.0/24 fd00::/64 --except 10.0.0.3,fd00::3 --with 10.0.0.1,fd00::1
  ends 0 playdead slow --netns n1 10.0.0.2 fd00::2 --delay 1ms --privileged --no-require-hits -- save_and_load n1
  ends 0 playdead slow --netns n1 "${PORTS[@]}" --delay 1ms --for 1h --privileged --no-require-hits -- save_and_load n1
}

# tier: slow
test_the_rules_of_a_bridge_a_server_a_partition_and_an_older_kernel_load() {
  serve
  for place in n0 n2; do
    round_trip $place dead-host 10.0.0.2 fd00::2 --for 1h
    round_trip $place dead-process "${PORTS[@]}" --for 1h
  done
  PLAYDEAD_KERNEL_LACKS=all round_trip n1 hush "${PORTS[@]}" --for 1h
  nodes 2
  ends 0 playdead partition n1 n2 --nodes nodes.toml --privileged --no-require-hits -- save_and_load n1
}

# tier: slow
test_the_rules_on_both_sides_of_nat_load() {
  sysctl -qw net.ipv4.ip_forward=1
  ip -n n1 route add default via 10.0.0.254
  nft 'table ip nat { chain pre { type nat hook prerouting priority -100; ip daddr 10.96.0.1 dnat to 10.0.0.2; }; }'
  for fault in 'dead-host 10.0.0.2' 'dead-process 10.0.0.2:7000'; do
    round_trip n0 $fault --for 1h
    ends 0 playdead_in n1 $fault --privileged --no-require-hits -- save_and_load n0
  done
}

# tier: slow
test_a_held_fault_loads_with_the_flows_that_it_has_recorded() {
  serve
  for fault in 'lossy --percent 100 10.0.0.2 fd00::2' "dead-process ${PORTS[*]}" "hung-process ${PORTS[*]}"; do
    ends 0 playdead_in n1 $fault --require-hits --privileged -- sh -c '
      for host in 10.0.0.2 fd00::2; do
        ip netns exec n1 ping -qc1 -W0.1 $host
        ip netns exec n1 bash -c "echo >/dev/udp/$host/7000"
      done
      ip netns exec n1 curl -sZ -m 1 10.0.0.2:7000 "[fd00::2]:7000"
      save_and_load n1'
    grep -E '10.0.0.1 \. [0-9]+ \. 10.0.0.2 \. 7000|10.0.0.2 \. 7000 \. 10.0.0.1' saved.nft
    # lossy drops ARP too. If that lookup is still failing, no packet reaches the next fault.
    ip -n n1 neighbour flush all
  done
}
