#!/usr/bin/env bash
# `slow` and `lossy` affect each packet on a link once, spare the packets that cross none, and combine with refusals.

source "$TESTS/kernel/bad_links/helpers.sh"

# returns PERCENT NAMESPACE ADDRESS: of 2000 datagrams, this share must return, give or take five standard deviations.
returns() {
  local replies
  replies=$(traffic "$2" returned "$3" 2000)
  ((replies > $1 * 20 - 112 && replies < $1 * 20 + 112)) || fail "returns $*: $replies of 2000"
}

# is_refused ERROR MS PROTOCOL ADDRESS: like `takes`, for a refusal of the client.
is_refused() {
  local error ms
  read -r error ms < <(traffic client refusal "$3" "$4" $(($2 + 40)))
  [[ $error = "$1" && $ms -ge $2 && $ms -lt $(($2 + 40)) ]] || fail "is_refused $*: $error after $ms ms"
}

cd /run
for name in client peer other; do
  echo "nodes.$name = { netns = '$name' }" >>nodes.toml
  echo "nodes.$name = { via = 'ip netns exec $name' }" >>remote.toml
done
mkdir bin
ln -s "$PLAYDEAD" bin/playdead
PATH=/run/bin:$PATH

# tier: slow
test_a_node_reaches_itself_as_it_does_with_its_cable_pulled() {
  bridged
  serve peer
  ip -n switch link set peer nomaster
  takes 0 peer udp 10.0.0.2
  returns 100 peer fd00::2
  ip -n switch link set peer master br0
  hold slow --nodes nodes.toml peer --delay 50ms
  takes 0 peer tcp 10.0.0.2
  takes 0 peer udp fd00::2
  takes 100 client tcp 10.0.0.2
  ends 1 grep 'its own address' $log
  release
  hold lossy --nodes nodes.toml peer --percent 100 --hold
  takes 0 peer tcp 10.0.0.2
  returns 100 peer fd00::2
  returns 0 client 10.0.0.2
}

test_a_local_port_or_alias_is_affected_for_local_clients() {
  bridged
  serve peer
  ip -n peer addr add 10.9.0.1/32 dev lo
  slow peer 10.0.0.2:7 10.9.0.1 --delay 50ms
  takes 100 peer tcp 10.0.0.2
  takes 100 peer tcp 10.9.0.1
  release
  slow peer 10.0.0.2 --with 10.0.0.2 --delay 50ms
  takes 100 peer tcp 10.0.0.2
  release
  ends 0 playdead lossy --netns peer 10.0.0.2 --percent 100
  says 'to its own address 10.0.0.2 is not affected'
}

# tier: slow
test_a_packet_between_two_slow_nodes_waits_once() {
  bridged
  serve peer
  serve other
  for file in nodes.toml remote.toml; do
    for direction in from to both; do
      hold slow --nodes $file client peer --delay 50ms --direction $direction --hold
      takes 100 client udp 10.0.0.2
      takes 100 client tcp fd00::2
      if [ $direction = both ]; then takes 100 client udp 10.0.0.3; else takes 50 client udp 10.0.0.3; fi
      release
    done
  done
}

# tier: slow
test_a_packet_that_passes_several_targets_waits_once() {
  bridged
  serve peer
  for peers in 10.0.0.2 10.0.0.2:7 10.0.0.1:7,10.0.0.2:7 10.0.0.1,10.0.0.2; do
    hold slow --netns client --netns switch --netns peer $peers --delay 50ms
    takes 100 client udp 10.0.0.2
    release
  done
  hold slow --netns client --netns peer 10.0.0.0/24 --delay 50ms
  takes 100 client udp 10.0.0.2
}

# tier: slow
test_a_packet_between_two_peers_waits_once_on_a_bridge() {
  bridged
  serve peer
  slow switch 10.0.0.0/24 fd00::/64 --delay 50ms
  takes 100 client udp 10.0.0.2
  takes 100 client tcp fd00::2
  release
  ends 0 playdead lossy --netns switch 10.0.0.0/24 --percent 20 --proto udp
  returns 64 client 10.0.0.2
}

# tier: slow
test_a_packet_between_two_peers_waits_once_on_a_router() {
  routed
  serve peer
  slow router 10.0.0.0/16 --delay 50ms
  takes 100 client udp 10.0.0.2
  release
  ends 0 playdead lossy --netns router 10.0.0.0/16 --percent 20 --proto udp
  returns 64 client 10.0.0.2
}

# tier: slow
test_a_packet_between_two_lossy_nodes_is_at_risk_once() {
  bridged
  serve peer
  for options in 'nodes.toml --direction from' 'nodes.toml --direction to' nodes.toml remote.toml; do
    hold lossy client peer --percent 20 --proto udp --hold --nodes $options
    returns 64 client 10.0.0.2
    release
  done
}

# tier: slow
test_a_scoped_fault_affects_replies_once_although_snat_has_changed_their_port() {
  bridged
  serve peer
  ip netns exec client nft 'table inet t { chain c { type nat hook postrouting priority 100
          meta l4proto udp masquerade to :20000-20999 fully-random; }; }'
  replies() {
    nsenter --net=/run/netns/client "$PLAYDEAD" "$@" 10.0.0.2:7 --direction from --scope command --privileged -- \
      python3 "$TRAFFIC" returned 10.0.0.2 2000 2>/dev/null | tail -1
  }
  [ "$(replies dead-host)$(replies hung-process)" = 00 ]
  half=$(replies lossy --percent 50)
  ((half > 888 && half < 1112))
}

# tier: slow
test_a_refusal_over_a_slow_link_is_as_late_as_that_of_a_closed_port() {
  bridged
  slow client 10.0.0.2 fd00::2 --delay 50ms
  all_are_refused() {
    for protocol in tcp udp; do
      for address in 10.0.0.2 fd00::2; do is_refused ECONNREFUSED 100 $protocol $address; done
    done
  }
  all_are_refused
  serve peer
  ends 0 playdead dead-process --netns client 10.0.0.2:7 [fd00::2]:7 --name dead
  all_are_refused
  release
  slow client 10.0.0.2:7 [fd00::2]:7 --delay 50ms
  all_are_refused
}

# tier: slow
test_unreachable_over_a_slow_link_is_as_late_as_the_error_of_a_router() {
  routed
  serve peer
  slow client 10.0.0.2 fd00::2 --delay 50ms
  all_are_refused() {
    is_refused EHOSTUNREACH 100 tcp 10.0.0.2
    is_refused EHOSTUNREACH 100 udp 10.0.0.2
    is_refused EACCES 100 udp fd00::2
  }
  ip netns exec router nft 'table inet t { chain c { type filter hook forward priority 0
          meta l4proto tcp reject with icmpx host-unreachable; reject with icmpx admin-prohibited; }; }'
  all_are_refused
  ip netns exec router nft delete table inet t
  ends 0 playdead unreachable --netns client 10.0.0.2 --proto tcp
  ends 0 playdead unreachable --netns client 10.0.0.2 fd00::2 --proto udp --code admin-prohibited
  all_are_refused
}

test_a_refusal_on_a_bridge_is_delayed_only_by_a_slow_fault_on_the_client() {
  bridged
  serve peer
  slow switch 10.0.0.2 --delay 50ms
  ends 0 playdead dead-process --netns switch 10.0.0.2:7
  says 'refusals of forwarded traffic are not delayed; inject slow on the client'
  release
  slow client 10.0.0.2 --delay 50ms
  is_refused ECONNREFUSED 100 tcp 10.0.0.2
  is_refused ECONNREFUSED 100 udp 10.0.0.2
  ends 0 playdead unreachable --netns client 10.0.0.2
  [[ $said != *refusals* ]]
}

# As on a Docker host, whose own packets pass the bridge device before its ports.
# tier: slow
test_a_refusal_for_a_client_on_a_bridge_takes_a_slow_round_trip() {
  namespaces client peer
  ip -n client link add br0 type bridge
  ip -n client link add port up master br0 type veth peer name eth0 netns peer
  host client br0 0 1
  host peer eth0 0 2
  eventually ip netns exec client ping -c1 -W1 fd00::2
  serve peer
  slow client 10.0.0.2 fd00::2 --delay 50ms
  takes 100 client tcp 10.0.0.2
  ends 0 playdead dead-process --netns client 10.0.0.2:7 [fd00::2]:7 --name dead
  for protocol in tcp udp; do
    for address in 10.0.0.2 fd00::2; do is_refused ECONNREFUSED 100 $protocol $address; done
  done
  ends 0 playdead heal --netns client --no-require-hits dead
  ends 0 playdead unreachable --netns client 10.0.0.2
  is_refused EHOSTUNREACH 100 tcp 10.0.0.2
}

# tier: slow
test_a_dead_process_closes_its_connections_over_a_slow_link() {
  bridged
  serve peer
  serve client
  for address in 10.0.0.2 127.0.0.1; do
    slow client $address:7 --delay 50ms
    ip netns exec client bash -ec '
            exec 3<>/dev/tcp/$0/7; echo >&3; read -ru3
            $PLAYDEAD dead-process $0:7 --name dead
            timeout $DEADLINE cat <&3' $address
    ends 0 playdead heal --netns client --no-require-hits dead
    release
  done
}
