#!/usr/bin/env bash
# Faults on one port of every host, and `--except`. `helpers.sh` describes the network.

source "$TESTS/kit/src/cluster.sh"

# tier: slow
test_a_port_fails_on_every_host_and_other_ports_work() {
  source "$TESTS/kernel/filters/helpers.sh"
  for target in n1 bridge; do
    inject $target dead-host 0.0.0.0/0:53 [::/0]:53
    [[ $said != *note* ]]
    blocked n1 10.0.0.2:53 10.1.0.4:53 [fd01::4]:53
    sees n1 echo 10.0.0.2:80 10.1.0.4:80 [fd01::4]:80
  done
  inject n3 unreachable 0.0.0.0/0:50-70 --code host-prohibited
  says "does not affect IPv6; add the peer [::/0]:50-70"
  sees n1 EHOSTUNREACH 10.1.0.4:53
  sees n1 echo 10.1.0.4:80 [fd01::4]:53 10.0.0.2:53
  inject n1 hung-process 0.0.0.0/0:53
  blocked n1 10.0.0.2:53 127.0.0.53:53
  sees n1 echo 10.0.0.2:80
  for kind in hush rebooted "lossy --percent 100"; do
    inject n1 $kind 0.0.0.0/0:53 [::/0]:53
    sees n1 echo 10.0.0.2:80 [fd00::2]:80
  done
  blocked n1 10.0.0.2:53
}

# tier: slow
test_dns_is_down_for_a_local_stub_and_for_dockers_resolver() {
  source "$TESTS/kernel/filters/helpers.sh"
  ip netns exec n1 nft 'table ip nat { chain out { type nat hook output priority -100;
  ip daddr 127.0.0.11 meta l4proto { tcp, udp } th dport 53 dnat to 127.0.0.11:80; }; }'
  local="127.0.0.53:53 127.0.0.11:53 10.0.0.1:53 [::1]:53"
  sees n1 echo $local
  inject n1 dead-host 0.0.0.0/0:53 [::/0]:53
  blocked n1 $local
  sees n1 echo 127.0.0.53:80
  inject n1 dead-process 0.0.0.0/0:53 [::/0]:53
  [[ $said != *note* ]]
  sees n1 ECONNREFUSED $local 10.0.0.2:53 [fd01::4]:53
  # The same process serves the other ports, and must not be taken for the peer.
  sees n1 echo 127.0.0.1:22 10.0.0.2:22
  sees n2 echo 10.0.0.1:22
  ip netns exec n1 nft list ruleset | not grep -E '\boutgoing|ttl set|cgroup|skuid'
  inject n1 dead-host 0.0.0.0/0:53 --except 127.0.0.0/8
  sees n1 echo 127.0.0.11:53 127.0.0.53:53
  blocked n1 10.0.0.2:53
}

test_a_port_on_every_host_is_listed_probed_and_healed_as_typed() {
  source "$TESTS/kernel/filters/helpers.sh"
  inject n1 dead-host 0.0.0.0/0:53 [::/0]:50-70 --except 10.0.0.3 --name dns
  ends 0 playdead status
  says "0.0.0.0/0:53, [::/0]:50-70 except 10.0.0.3"
  ends 1 playdead probe --netns n1
  says 'run `playdead probe ADDR:PORT --fault dns`'
  ends 0 playdead probe --netns n1 10.0.0.2:53 --fault dns --timeout 200ms
  ends 2 playdead probe --netns n1 10.0.0.3:53 --fault dns
  says "excluded from fault dns by --except"
  sees n1 echo 10.0.0.3:53
  ends 0 playdead heal --no-require-hits --netns n1 0.0.0.0/0:53 [::/0]:50-70
  says "healed dns"
  ends 2 playdead dead-host 0.0.0.0/0
  says "such as 0.0.0.0/0:53"
  ends 2 playdead dead-host ::/0
  says "such as [::/0]:53"
  ends 2 playdead dead-process 0.0.0.0/0:53 --connects-to 80
  says "does not apply to a /0 peer"
  ends 0 playdead dead-host 0.0.0.0/0:50051 --dry-run
  says "ephemeral port range"
}

test_an_excepted_host_of_a_prefix_works_and_the_others_are_dead() {
  source "$TESTS/kernel/filters/helpers.sh"
  for target in n1 bridge; do
    inject $target dead-host 10.0.0.0/24 fd00::/64 --except 10.0.0.3,fd00::3
    [[ $said != *"note: --except"* ]]
    sees n1 echo 10.0.0.3:80 [fd00::3]:80
    blocked n1 10.0.0.2:80 [fd00::2]:80
  done
  inject n1 dead-host 10.0.0.0/24 fd00::/64 --except 10.0.0.3,fd00::3
  sees n1 echo 10.1.0.4:80 [fd01::4]:80
  ip -n n1 ntable change name arp_cache dev eth0 retrans 100
  ip -n n1 ntable change name ndisc_cache dev eth0 retrans 100
  sees n1 EHOSTUNREACH 10.0.0.2:80 [fd00::2]:80
  ends 0 playdead heal --no-require-hits --netns n1 10.0.0.0/24 fd00::/64
  says healed
}

# tier: slow
test_an_excepted_port_of_a_dead_host_works_with_cold_neighbour_caches() {
  source "$TESTS/kernel/filters/helpers.sh"
  for case in "n1 n1" "n2 n1" "bridge n1" "n2 n4" "n3 n4" "bridge n4"; do
    read -r target client <<<"$case"
    inject $target dead-host 10.0.0.2 fd00::2 --except 10.0.0.2:22 [fd00::2]:22
    says "time out instead of getting EHOSTUNREACH"
    sees $client echo 10.0.0.2:22 [fd00::2]:22
    blocked $client 10.0.0.2:80 [fd00::2]:80
  done
  inject n1 dead-host 10.0.0.2 --except 0.0.0.0/0:1-30
  sees n1 echo 10.0.0.2:22
  ends 0 playdead probe --netns n1 --timeout 200ms
  says 10.0.0.2:31
}

# tier: slow
test_a_dead_host_stays_reachable_for_an_excepted_controller() {
  source "$TESTS/kernel/filters/helpers.sh"
  for target in n2 bridge; do
    inject $target dead-host 10.0.0.2 fd00::2 --except 10.0.0.1,fd00::1
    sees n1 echo 10.0.0.2:80 [fd00::2]:80
    blocked n4 10.0.0.2:80 [fd00::2]:80
  done
  ends 1 playdead probe --netns bridge --from n1
  says "does not match traffic from 10.0.0.1"
  for target in n3 bridge n2; do
    inject $target dead-host 10.0.0.2 fd00::2 --except 10.1.0.4,fd01::4
    sees n4 echo 10.0.0.2:80 [fd00::2]:80
    inject $target dead-host 10.0.0.2 fd00::2 --except 10.1.0.4,fd01::4
    sees n2 echo 10.1.0.4:80 [fd01::4]:80
    blocked n3 10.0.0.2:80 [fd00::2]:80
  done
  ip -n n1 ntable change name arp_cache dev eth0 retrans 100
  ip -n n1 ntable change name ndisc_cache dev eth0 retrans 100
  sees n1 EHOSTUNREACH 10.0.0.2:80 [fd00::2]:80
}

# tier: slow
test_an_excepted_prefix_does_not_spare_everything_through_a_local_address() {
  source "$TESTS/kernel/filters/helpers.sh"
  inject n1 dead-host 0.0.0.0/0:53 [::/0]:53 --except 10.0.0.0/24,fd00::/64
  ends 0 playdead status
  says $'except 10.0.0.0/24, fd00::/64\n'
  sees n1 echo 10.0.0.2:53 [fd00::2]:53
  blocked n1 10.1.0.4:53 [fd01::4]:53
  inject n2 dead-host 10.0.0.2 fd00::2 --except 10.0.0.0/24,fd00::/64
  sees n1 echo 10.0.0.2:80 [fd00::2]:80
  blocked n4 10.0.0.2:80 [fd00::2]:80
}

# tier: slow
test_excepting_a_router_does_not_spare_the_clients_that_it_masquerades() {
  source "$TESTS/kernel/filters/helpers.sh"
  ip netns exec n3 nft 'table inet nat { chain post { type nat hook postrouting priority 100; masquerade; }; }'
  inject n3 dead-host 10.0.0.2 --except 10.0.0.3
  sees n3 echo 10.0.0.2:80
  blocked n4 10.0.0.2:80
  inject n3 dead-host 0.0.0.0/0:53 --except 10.0.0.1
  sees n4 echo 10.0.0.1:53
  blocked n4 10.0.0.2:53
}

# tier: slow
test_excepted_traffic_still_passes_a_dead_gateway() {
  source "$TESTS/kernel/filters/helpers.sh"
  for target in n1 n3; do
    inject $target dead-host 10.0.0.3 fd00::3 --except 10.1.0.4:22,[fd01::4]:22
    sees n1 echo 10.1.0.4:22 [fd01::4]:22
    blocked n1 10.1.0.4:80 [fd01::4]:80 10.0.0.3:22
  done
}

# tier: slow
test_dead_process_leaves_excepted_connections_open() {
  source "$TESTS/kernel/filters/helpers.sh"
  cat >hold.py <<'END'
import socket, subprocess, sys
spared, closed = (socket.create_connection(("10.0.0.2", port), timeout=30) for port in (22, 80))
for connection in spared, closed:
    connection.send(b"?")
    connection.recv(1)
subprocess.run(sys.argv[1:], check=True)
assert closed.recv(1) == b""
spared.send(b"!")
assert spared.recv(1) == b"!"
END
  for case in "n1 10.0.0.2:22-80" "n2 10.0.0.2:80" "bridge 10.0.0.2:22-80" "n1 0.0.0.0/0:22-80"; do
    read -r target peer <<<"$case"
    ends 0 ip netns exec n1 /usr/bin/python3 hold.py playdead dead-process $peer --except 10.0.0.2:22 --netns $target
    says "1 open connection closed"
    sees n1 echo 10.0.0.2:22
    sees n1 ECONNREFUSED 10.0.0.2:53
    playdead heal --no-require-hits --netns $target
  done
}

# tier: slow
test_exceptions_apply_to_the_address_before_dnat() {
  source "$TESTS/kernel/filters/helpers.sh"
  ip netns exec n3 nft 'table inet nat { chain pre { type nat hook prerouting priority -100;
  ip daddr 10.9.0.9 dnat ip to 10.1.0.4; ip6 daddr fd09::9 dnat ip6 to fd01::4; }; }'
  inject n3 dead-host 10.9.0.9 fd09::9 --except 10.9.0.9:22 [fd09::9]:22 10.0.0.2 fd00::2
  says "cannot spare a client if it is masqueraded"
  sees n1 echo 10.9.0.9:22 [fd09::9]:22
  sees n2 echo 10.9.0.9:80 [fd09::9]:80
  blocked n1 10.9.0.9:80 [fd09::9]:80
  inject n3 dead-process 10.9.0.0/24:22-80 --except 10.9.0.9:22
  sees n1 echo 10.9.0.9:22
  sees n1 ECONNREFUSED 10.9.0.9:80
}

# Rules drop a packet of this host by rerouting it to 127.0.0.1.
# tier: slow
test_excepting_loopback_does_not_deliver_dropped_packets_locally() {
  source "$TESTS/kernel/filters/helpers.sh"
  inject n1 dead-host 10.5.0.2 --except 127.0.0.1
  # A device that is newer than the fault has no egress rules.
  ip -n n1 link add late up type veth peer name other
  ip -n n1 addr add 10.5.0.1/24 dev late
  delivered() { ip netns exec n1 nstat -asz IpInDelivers | grep Ip; }
  before=$(delivered)
  blocked n1 10.5.0.2:80
  [ "$(delivered)" = "$before" ]
}

# tier: slow
test_an_exception_that_spares_everything_or_nothing_is_reported() {
  source "$TESTS/kernel/filters/helpers.sh"
  plan() { playdead "$@" --netns n1 --dry-run; }
  ends 2 plan dead-host 10.0.0.2:80 --except 10.0.0.0/30
  says "covers every peer"
  ends 2 plan dead-host 10.2.0.0/24 --except 10.2.0.0/25,10.2.0.128/25
  says "covers every peer"
  ends 2 plan dead-host 10.0.0.2:80-81 --except 10.0.0.2:80,10.0.0.2:81
  says "covers every peer"
  ends 2 plan dead-host 10.0.0.2 --with 10.0.0.1 --except 10.0.0.1
  says "covers every --with address"
  ends 2 plan dead-host 10.0.0.2 --except pid:1
  says "takes an address, prefix or name"
  ends 2 plan dead-host 10.0.0.2 --except 10.0.0.5,
  says "ends with a comma"
  for exception in 10.0.0.5 10.0.0.2:22 fd00::2; do
    ends 0 plan dead-host 10.0.0.2:80 --except $exception
    says "--except $exception has no effect"
  done
  ends 0 plan dead-host 10.0.0.2 --except 10.0.0.1
  says "includes the local address 10.0.0.1"
  ends 0 plan dead-host 10.0.0.2 --except 10.0.0.0/8:1024-65535
  says "ephemeral ports of this host"
  ends 0 plan dead-host 10.0.0.2 10.0.0.5 --except 10.0.0.5
  [[ $said != *"note: --except"* ]]
}

# tier: slow
test_exceptions_distinguish_faults_and_survive_a_rollback() {
  source "$TESTS/kernel/filters/helpers.sh"
  name() { playdead dead-host --json --netns n1 10.0.0.2 --dry-run "$@" | jq -er '.dry_run[0].name'; }
  plain=$(name)
  with_exception=$(name --except 10.0.0.2:22)
  [ "$plain" != "$with_exception" ]
  with_two=$(name --except 10.0.0.2:22,10.0.0.2:53)
  [ "$with_two" = "$(name --except 10.0.0.2:53,10.0.0.2:22)" ]
  inject n2 dead-host 10.0.0.2 fd00::2 --except 10.1.0.4,fd01::4,10.0.0.2:22 --name old
  playdead status --json | jq -en '[input.faults[0].except[].peer] | sort == ["10.0.0.2:22", "10.1.0.4", "fd01::4"]'
  before=$(ip netns exec n2 nft -s list ruleset)
  ends 1 playdead hush --netns n2 10.0.0.2:80 --replace --then false
  diff <(echo "$before") <(ip netns exec n2 nft -s list ruleset)
  ends 0 playdead lossy --netns n2 10.0.0.2:22 --percent 1 --replace
  ends 0 playdead lossy --netns n2 10.0.0.2:80 --percent 1 --with 10.1.0.4 --replace
  playdead status --json | jq -en 'input.faults | length == 3'
}

# tier: slow
test_every_entry_point_accepts_exceptions() {
  source "$TESTS/kit/src/sudo.sh"
  hosts 3
  printf 'nodes.n%s\n' '1.netns = "n1"' '2.netns = "n2"' '3.via = "ip netns exec n3"' >playdead.toml
  cp playdead.toml nodes.toml
  reaches() { echo "ip netns exec $1 ping -c1 -W5 10.0.0.2 && ! ip netns exec $1 ping -c1 -W0.1 10.0.0.254"; }
  ends 0 playdead dead-host 10.0.0.0/24 --except n2 --netns n1 --privileged --no-require-hits -- sh -c "$(reaches n1)"
  ends 0 playdead flap dead-host 10.0.0.0/24 --except n2 --netns n1 --down 1m --up 1s --privileged --no-require-hits -- \
    sh -c "$(reaches n1)"
  ends 0 playdead dead-host 10.0.0.0/24 --except n2 --node n3 --privileged --no-require-hits -- sh -c "$(reaches n3)"
  ends 0 scenario "fault = 'dead-host 10.0.0.0/24 --except n2 --node n1 --no-require-hits'" "run.command = '$(reaches n1)'"
  sed -i /via/d playdead.toml
  ends 0 as_tester playdead dead-host 10.0.0.0/24 --except n2 --no-require-hits -- \
    sh -c 'playdead probe 10.0.0.2:80 --only connect --expect dead-process'
  printf '%s\n' '{"do":"inject","require-hits":false,"kind":"dead-host","peers":["0.0.0.0/0:53"],"except":"10.0.0.9, 10.0.0.8:53"}' \
    '{"do":"status"}' |
    playdead session >replies
  jq -en '[inputs][1].ok.document.faults[0].except | map(.peer) | sort == ["10.0.0.8:53", "10.0.0.9"]' replies
  has_no_rules
}

# As under Vagrant with VirtualBox, the login comes from the default gateway, and the name server is beside it.
test_the_advice_of_the_lockout_guard_works_when_it_is_followed() {
  source "$TESTS/kernel/filters/helpers.sh"
  printf 'nameserver %s\n' 10.0.0.1 10.0.0.2 fd00::2 >resolv.conf
  mount --bind resolv.conf /etc/resolv.conf
  ip netns exec n3 /usr/bin/python3 -c '
import socket, signal
logins = [socket.create_connection((net + "1", 22), source_address=(net + "3", 5000)) for net in ("10.0.0.", "fd00::")]
signal.pause()' &
  eventually sh -c 'ip netns exec n1 ss -Htn state established | grep "fd00::3]:5000"'
  as_login() { SSH_CONNECTION="${net}3 5000 ${net}1 22" ip netns exec n1 playdead "$@"; }

  while read -r net prefix advice; do
    for kind in unreachable dead-host 'lossy --percent 100'; do
      ends 2 as_login $kind $prefix --for 1m
      says "the default gateway ${net}3 and the name server ${net}2" "(e.g. --except $advice)"
      exceptions=${advice//\'/}
      ends 0 as_login $kind $prefix --except "$exceptions" --no-require-hits --privileged -- \
        ip netns exec n3 /usr/bin/python3 client.py echo "${exceptions%%,*}"
    done
  done <<END
10.0.0. 10.0.0.0/8 10.0.0.1:22,10.0.0.3,10.0.0.2
fd00:: fd00::/8 '[fd00::1]:22,fd00::3,fd00::2'
END

  # These exceptions would leave nothing to affect.
  net=10.0.0.
  for fault in {dead-host,dead-process}' 10.0.0.1:22' 'dead-host 10.0.0.2/31' 'dead-host 10.0.0.0/8 --with 10.0.0.3'; do
    ends 2 as_login $fault --for 1m
    says "; narrow the fault, or use --allow-lockout"
  done
}

# tier: slow
test_the_lockout_guard_applies_to_both_selectors_and_to_the_gateway() {
  source "$TESTS/kernel/filters/helpers.sh"
  # A login to n1 from behind the router.
  ip netns exec n4 /usr/bin/python3 -c '
import socket, signal
login = socket.create_connection(("10.0.0.1", 22), source_address=("", 5000))
signal.pause()' &
  eventually sh -c 'ip netns exec n1 ss -Htn state established | grep :5000'
  echo "nameserver 10.7.0.53" >resolv.conf
  mount --bind resolv.conf /etc/resolv.conf
  as_login() { SSH_CONNECTION="10.1.0.4 5000 10.0.0.1 22" ip netns exec n1 playdead "$@" --no-require-hits -- true; }
  while read -r fault; do
    ends 2 as_login $fault
    says "would cut off the SSH connection" "--except 10.0.0.1:22"
  done <<END
dead-host 0.0.0.0/0:22
dead-process 0.0.0.0/0:1-1000 --except 10.0.0.1:23,10.1.0.5
dead-host 10.0.0.1 --except 10.1.0.4:22
dead-host 10.0.0.3
dead-host 10.0.0.3 --except 10.0.0.3:22
dead-host 10.0.0.3 --with 10.0.0.1
END
  says "routed through 10.0.0.3"
  ends 2 as_login dead-host 10.7.0.0/24
  says "name server 10.7.0.53" "--except 10.7.0.53"
  while read -r fault; do ends 0 as_login $fault; done <<END
dead-host 0.0.0.0/0:53
dead-host 0.0.0.0/0:22 --except 10.0.0.1:22
dead-host 10.0.0.1 --except 10.1.0.4
dead-host 10.0.0.3 --except 10.1.0.0/24
dead-host 10.0.0.3 --with 10.0.0.9
dead-host 10.0.0.3 --proto udp
dead-host 10.0.0.3:80
dead-host 10.0.0.0/24 --except 10.0.0.3
dead-host 10.7.0.0/24 --except 10.7.0.53:53
END
  # Another address of the same router is a gateway too.
  ip -n n3 addr add 10.0.0.33/24 dev eth0
  ip -n n1 route add 10.8.0.0/24 via 10.0.0.33
  ends 2 as_login dead-host 10.0.0.33
  says "routed through 10.0.0.33"
  nodes 3
  SSH_CONNECTION="10.1.0.4 5000 10.0.0.1 22" ends 2 playdead partition n1 n3 --nodes nodes.toml
  says "routed through 10.0.0.3; narrow the fault, or"
}
