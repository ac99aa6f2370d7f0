#!/usr/bin/env bash
# A virtual address moves between hosts, as keepalived moves it. n1 has it first, and n3 is the client.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/effect/helpers.sh"

hosts 3
nodes 3
VIRTUAL=(10.0.0.100 fd00::100)
for i in 1 2 3; do
  ip -n "n$i" addr add "fd00::$i/64" dev eth0 nodad
  spawn "$i" web python3 -m http.server --bind :: --directory "$PWD/n$i" 80
  mkdir "n$i"
  echo "n$i" >"n$i/index.html"
done
for i in 1 2 3; do eventually curl -sf "10.0.0.$i"; done

take_address() {
  ip -n "$1" addr add 10.0.0.100/32 dev eth0
  ip -n "$1" addr add fd00::100/128 dev eth0 nodad preferred_lft 0
  # Has the effect of an announcement.
  for node in n1 n2 n3; do ip -n $node neigh flush all; done
}

drop_address() { ip -n "$1" addr del 10.0.0.100/32 dev eth0; ip -n "$1" addr del fd00::100/128 dev eth0; }

url() { if [[ $1 = *:* ]]; then echo "http://[$1]/"; else echo "http://$1/"; fi; }

# is_served_by CLIENT NODE
is_served_by() {
  local address
  for address in "${VIRTUAL[@]}"; do
    eventually ip netns exec "$1" curl -sf -m 5 -o served "$(url "$address")"
    [ "$(cat served)" = "$2" ] || fail "${held:-}: $(cat served) serves $1 at $address instead of $2"
  done
}

is_not_served() {
  local address
  for address in "${VIRTUAL[@]}"; do
    if ip netns exec "$1" curl -sf -m 1 "$(url "$address")"; then fail "${held:-}: $1 is served at $address"; fi
  done
}

stays_silent_at_a_later_address() {
  hold "$@"
  not ip netns exec n3 ping -qc1 -W0.2 10.0.0.2
  take_address n2
  is_not_served n3
  release 0
  is_served_by n3 n2
  drop_address n2
}

# tier: slow
test_a_dead_host_is_silent_at_an_address_that_it_gets_later() {
  stays_silent_at_a_later_address dead-host n2 --nodes nodes.toml
  stays_silent_at_a_later_address dead-host 10.0.0.2 fd00::2 --netns n2
  stays_silent_at_a_later_address dead-host n2 --nodes nodes.toml --except 10.0.0.2:22
  PLAYDEAD_KERNEL_LACKS=all stays_silent_at_a_later_address dead-host n2 --nodes nodes.toml
}

test_a_dead_host_behind_a_bridge_is_silent_at_a_later_address() {
  stays_silent_at_a_later_address dead-host 10.0.0.2 fd00::2
}

# tier: slow
test_a_dead_node_is_silent_at_the_addresses_that_it_does_not_declare() {
  take_address n2
  for location in 'netns = "n2"' 'via = "ip netns exec n2"'; do
    echo "nodes.n2 = { $location, addresses = [\"10.0.0.2\"] }" >declared.toml
    hold dead-host n2 --nodes declared.toml
    is_not_served n3
    release 0
  done
}

# tier: slow
test_a_dead_host_is_silent_on_a_device_that_it_gets_later() {
  hold dead-host n2 --nodes nodes.toml
  ip -n n2 link add eth1 up type veth peer name eth1 netns n3
  ip -n n2 addr add 10.1.0.2/24 dev eth1
  printf 'link set eth1 up\naddr add 10.1.0.3/24 dev eth1\n' | ip -n n3 -batch -
  not ip netns exec n3 curl -sf -m 1 10.1.0.2
  not ip netns exec n3 ping -qc1 -W0.2 10.0.0.2
  release 0
  eventually ip netns exec n3 curl -sf -m 5 10.1.0.2
}

# tier: slow
test_one_address_among_several_fails_alone() {
  take_address n2
  hold dead-host 10.0.0.2 --netns n2
  not ip netns exec n3 ping -qc1 -W0.2 10.0.0.2
  is_served_by n3 n2
  release 3
  says 'still reachable at' 'delivered data from its other address 10.0.0.100:80'

  hold dead-host 10.0.0.2 --netns n2 --except 10.0.0.100,fd00::100
  # Otherwise the ping would only wait for the ARP request of the previous one.
  ip -n n3 neigh flush all
  not ip netns exec n3 ping -qc1 -W0.2 10.0.0.2
  is_served_by n3 n2
  release 0
}

follows_its_owner() {
  take_address n1
  hold partition --isolate n1 "$@"
  is_not_served n3
  take_address n2
  is_served_by n3 n2
  is_served_by n2 n2
  not ip netns exec n3 curl -sf -m 1 10.0.0.1
  release 0
  drop_address n1
  drop_address n2

  hold partition --isolate n2 "$@"
  take_address n2
  is_not_served n3
  not ip netns exec n3 ping -qc1 -W0.2 10.0.0.2
  release 0
  drop_address n2
}

# tier: slow
test_in_a_partition_an_address_belongs_to_the_side_that_has_it_now() {
  follows_its_owner --nodes nodes.toml
}

# tier: slow
test_in_a_partition_of_remote_nodes_an_address_belongs_to_the_side_that_has_it_now() {
  sed -i 's/netns = "/via = "ip netns exec /' nodes.toml
  follows_its_owner --nodes nodes.toml
}

# tier: slow
test_a_connection_to_the_new_owner_is_no_leak() {
  take_address n1
  as='ip netns exec n2' member server 0.0.0.0:7000
  as='ip netns exec n3' member client 10.0.0.3:7001 10.0.0.100:7000
  hold partition --isolate n1 --nodes nodes.toml
  take_address n2
  hears client server reply
  ends 0 playdead probe --nodes nodes.toml
  says '10.0.0.100 has moved to this side'
  release 0
}

# tier: slow
test_a_router_on_this_side_does_not_carry_the_other_sides_packets() {
  ip -n n1 link add eth1 up type veth peer name eth1 netns n2
  printf 'link del eth0\naddr add 10.1.0.1/24 dev eth1\nroute add default via 10.1.0.2\n' | ip -n n1 -batch -
  printf 'link set eth1 up\naddr add 10.1.0.2/24 dev eth1\n' | ip -n n2 -batch -
  ip netns exec n2 sysctl -qw net.ipv4.ip_forward=1
  ip -n n3 route add 10.1.0.0/24 via 10.0.0.2
  eventually ip netns exec n3 curl -sf -m 1 10.1.0.1
  ip -n n3 neigh flush all
  hold partition n3 n1 --one-way --nodes nodes.toml
  not ip netns exec n3 curl -sf -m 1 10.1.0.1
  release 0
}

# tier: slow
test_a_note_says_where_a_virtual_address_stays_blocked() {
  ends 0 playdead dead-host n1 --nodes nodes.toml --node n3 --dry-run
  [[ $said != *'stay blocked'* ]]
  take_address n1
  ends 0 playdead dead-host n1 --nodes nodes.toml --node n3 --dry-run
  says '10.0.0.1,10.0.0.100 stay blocked even if another host takes one over'
  for fault in 'dead-host n1' 'partition --isolate n1'; do
    ends 0 playdead $fault --nodes nodes.toml --dry-run
    [[ ! $said =~ stays?\ blocked ]]
  done

  ip -n n1 link add vrrp up link eth0 address 00:00:5e:00:01:05 type macvlan
  ip -n n1 addr add 10.0.0.101/32 dev vrrp
  ends 0 playdead partition --isolate n1 --nodes nodes.toml --dry-run
  says "virtual MAC address stays blocked"
}
