#!/usr/bin/env bash
# publish.sh PREFIX nft|iptables
# Creates the namespaces PREFIXclient, PREFIXhost and PREFIXinside for dnat.rs. The host publishes the inner port 2380
# as its own port 2379.
set -euo pipefail

client=$1client
host=$1host
inside=$1inside

# add_addresses NAMESPACE DEVICE IPV4 IPV6
add_addresses() {
  ip -n "$1" link set "$2" up
  ip -n "$1" addr add "$3/24" dev "$2"
  ip -n "$1" addr add "$4/64" dev "$2" nodad
}

connect_namespaces() {
  for namespace in "$client" "$host" "$inside"; do
    ip netns add "$namespace"
    ip -n "$namespace" link set lo up
  done
  ip -n "$host" link add outer type veth peer name eth0 netns "$client"
  ip -n "$host" link add port type veth peer name eth0 netns "$inside"
  ip -n "$host" link add br0 type bridge mcast_snooping 0
  ip -n "$host" link set port master br0 up

  add_addresses "$client" eth0 10.61.0.2 fd61::2
  add_addresses "$host" outer 10.61.0.1 fd61::1
  add_addresses "$host" br0 10.62.0.1 fd62::1
  add_addresses "$inside" eth0 10.62.0.2 fd62::2

  ip -n "$inside" route add default via 10.62.0.1
  ip -n "$inside" -6 route add default via fd62::1
  ip netns exec "$host" sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
}

publish_with_nft() {
  ip netns exec "$host" nft -f - <<END
table inet publish {
  chain in {
    type nat hook prerouting priority dstnat
    meta nfproto ipv4 tcp dport 2379 fib daddr type local dnat ip to 10.62.0.2:2380
    meta nfproto ipv6 tcp dport 2379 fib daddr type local dnat ip6 to [fd62::2]:2380
  }
  chain out {
    type nat hook output priority -100
    meta nfproto ipv4 tcp dport 2379 fib daddr type local dnat ip to 10.62.0.2:2380
    meta nfproto ipv6 tcp dport 2379 fib daddr type local dnat ip6 to [fd62::2]:2380
  }
}
END
}

publish_with_iptables() {
  for chain in PREROUTING OUTPUT; do
    rule=(-t nat -A "$chain" -p tcp --dport 2379 -j DNAT)
    ip netns exec "$host" iptables-legacy "${rule[@]}" --to 10.62.0.2:2380 -d 10.61.0.1
    ip netns exec "$host" ip6tables-legacy "${rule[@]}" --to '[fd62::2]:2380' -d fd61::1
  done
}

connect_namespaces
"publish_with_$2"
