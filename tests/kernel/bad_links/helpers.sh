#!/usr/bin/env bash
# Helpers for slow.sh and paths.sh.

TRAFFIC=$TESTS/kernel/bad_links/slow_traffic.py

# host NAME DEVICE SUBNET NUMBER: gives the device an IPv4 and an IPv6 address, and brings it up.
host() {
  ip -n "$1" addr add "10.0.$3.$4/24" dev "$2"
  ip -n "$1" addr add "fd00:$3::$4/64" dev "$2" nodad
  ip -n "$1" link set "$2" up
}

namespaces() {
  local name
  for name in "$@"; do ip netns add "$name"; ip -n "$name" link set lo up; done
}

# client (10.0.0.1), peer (10.0.0.2) and other (10.0.0.3) on a bridge in the namespace `switch`.
bridged() {
  namespaces switch client peer other
  ip -n switch link add br0 up type bridge mcast_snooping 0
  local name number=0
  for name in client peer other; do
    ip -n switch link add "$name" up master br0 type veth peer name eth0 netns "$name"
    host "$name" eth0 0 $((number += 1))
  done
  eventually ip netns exec client ping -c1 -W1 fd00::2
}

# client (10.0.1.1) and peer (10.0.0.2), with the namespace `router` (10.0.N.254) between them.
routed() {
  namespaces router client peer
  ip netns exec router sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
  ip -n router link add client type veth peer name eth0 netns client
  ip -n router link add peer type veth peer name eth0 netns peer
  host router client 1 254; host client eth0 1 1; host router peer 0 254; host peer eth0 0 2
  ip -n client route add default via 10.0.1.254; ip -n client route add default via fd00:1::254
  ip -n peer route add default via 10.0.0.254; ip -n peer route add default via fd00::254
  eventually ip netns exec client ping -c1 -W1 fd00::2
}

# traffic NAMESPACE ARGUMENT...: runs slow_traffic.py there.
traffic() { ip netns exec "$1" python3 "$TRAFFIC" "${@:2}"; }

# serve NAMESPACE: echoes TCP and UDP on ports 7 and 8.
serve() {
  traffic "$1" serve &
  eventually ip netns exec "$1" sh -c 'ss -Hltn sport = :8 | grep -q .'
}

# slow NAMESPACE ARGUMENT...: injects a slow fault.
slow() { hold slow --netns "$1" "${@:2}"; }

# hold ARGUMENT...: starts playdead and waits for its fault. Sets $holder to its process and $log to its output.
hold() {
  log=$(mktemp -p /run)
  "$PLAYDEAD" "$@" --no-require-hits >"$log" 2>&1 &
  holder=$!
  (eventually grep -q 'active' "$log") || fail "$(cat "$log")"
}

# Heals the last slow fault.
release() { kill "$holder"; wait "$holder"; }

# takes MS NAMESPACE PROTOCOL ADDRESS [PORT]: the fastest round trip must take MS, and less than one more delay.
takes() {
  local ms
  ms=$(traffic "$2" round-trip "$3" "$4" "${5:-7}" $(($1 + 40)))
  if [ "$ms" -lt "$1" ] || [ "$ms" -ge $(($1 + 40)) ]; then fail "takes $*: took $ms ms"; fi
}

# is_clean NAMESPACE: no table and no device of playdead is left.
is_clean() { { ip netns exec "$1" nft list tables && ip -n "$1" link; } | not grep -E 'playdead|pdslow'; }
