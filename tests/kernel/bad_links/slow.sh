#!/usr/bin/env bash
# `slow`: what happens to packets in the delay line, and what is left when its holder ends.
#
# Round trips are compared in whole delays of 50 ms, which shows whether a packet waited once, twice or not at all.

source "$TESTS/kernel/bad_links/helpers.sh"

# tier: slow
test_each_direction_waits_once_on_the_client_the_peer_and_a_bridge() {
  bridged
  serve peer
  serve other
  for place in client peer switch; do
    ip netns exec $place sysctl -qw net.ipv4.conf.all.rp_filter=1
    slow $place 10.0.0.2 fd00::2 --delay 50ms
    takes 100 client udp 10.0.0.2
    takes 100 client tcp fd00::2
    takes 0 client udp 10.0.0.3
    traffic client stream 10.0.0.2 2000000
    release
    is_clean $place
    for direction in to from; do
      slow $place 10.0.0.2 --delay 50ms --direction $direction
      takes 50 client udp 10.0.0.2
      release
    done
  done
  takes 0 client udp 10.0.0.2
}

# tier: slow
test_ports_with_and_except_select_the_traffic() {
  bridged
  serve peer
  serve other
  slow client 10.0.0.2:7 --delay 50ms --proto udp
  takes 100 client udp 10.0.0.2 7
  takes 0 client udp 10.0.0.2 8
  takes 0 client tcp 10.0.0.2 7
  release
  slow peer 10.0.0.2 --delay 50ms --with 10.0.0.1 --except 10.0.0.2:8
  takes 100 client udp 10.0.0.2 7
  takes 0 client udp 10.0.0.2 8
  takes 0 other udp 10.0.0.2 7
  release
  slow peer 0.0.0.0/0:7 --delay 50ms
  takes 100 client udp 10.0.0.2
  takes 100 peer udp 10.0.0.3
  takes 100 peer udp 127.0.0.1
  takes 0 peer udp 10.0.0.3 8
}

# tier: slow
test_a_server_on_loopback_is_slow_too() {
  namespaces here
  serve here
  slow here 127.0.0.1:7 '[::1]:7' 127.0.0.9 --delay 50ms
  for address in 127.0.0.1 ::1 127.0.0.9; do
    takes 100 here tcp $address
    takes 100 here udp $address
    traffic here stream $address 2000000
  done
  takes 0 here tcp 127.0.0.1 8
}

# tier: slow
test_a_peer_behind_dnat_waits_once_under_either_address() {
  routed
  serve peer
  serve router
  slow router 10.0.0.2 fd00::2 --delay 50ms
  takes 100 client udp 10.0.0.2
  takes 100 client udp fd00::2
  release
  ip netns exec router nft 'table inet nat {
          chain services { ip daddr 10.96.0.1 dnat to 10.0.0.2; ip6 daddr fd96::1 dnat to fd00::2
                           ip daddr 10.96.0.2 dnat to 10.0.0.254; ip daddr 10.0.1.254 dnat to 10.0.0.2; }
          chain prerouting { type nat hook prerouting priority -100; jump services; }
          chain output { type nat hook output priority -100; jump services; }
          chain postrouting { type nat hook postrouting priority 100; oifname peer masquerade; }
        }'
  ip -n router route add 10.96.0.0/24 dev peer
  ip -n router route add fd96::/64 dev peer
  slow router 10.96.0.1:7 '[fd96::1]:7' 10.96.0.2:7 10.0.1.254:7 --delay 50ms
  for from in client router; do
    takes 100 $from tcp 10.96.0.1
    takes 100 $from udp fd96::1
    takes 100 $from tcp 10.0.1.254
    takes 0 $from tcp 10.0.0.2
    takes 0 $from tcp 10.96.0.1 8
  done
  takes 100 router tcp 10.96.0.2
  release
  slow router 10.96.0.1 --delay 50ms --direction from
  takes 50 client tcp 10.96.0.1
  release
  slow router 10.0.0.2 --delay 50ms
  takes 100 client tcp 10.96.0.1
}

# tier: slow
test_a_tunnel_without_ethernet_headers_loses_nothing() {
  namespaces client peer
  serve peer
  python3 $TRAFFIC tunnel client peer &
  eventually ip -n peer link show tun0
  host client tun0 0 1
  host peer tun0 0 2
  for place in client peer; do
    slow $place 10.0.0.2 fd00::2 --delay 50ms
    takes 100 client udp 10.0.0.2
    takes 100 client tcp fd00::2
    traffic client stream 10.0.0.2 300000
    release
    ends 1 grep dropped.packets $log
  done
}

# tier: slow
test_two_faults_add_up_and_a_foreign_mark_does_not_loop_packets() {
  bridged
  serve peer
  serve other
  serve client
  ip netns exec client nft 'table netdev marks {
          chain in { type filter hook ingress device eth0 priority -500; meta mark set 1; }
          chain out { type filter hook egress device eth0 priority -500; meta mark set 2; }
        }'
  slow client 10.0.0.2 127.0.0.9 --delay 50ms
  slow client 10.0.0.2 10.0.0.3 127.0.0.9 --delay 25ms
  takes 150 client udp 10.0.0.2
  takes 150 client tcp 127.0.0.9
  takes 50 client udp 10.0.0.3
  release
  takes 100 client udp 10.0.0.2
  playdead dead-host --netns client 10.0.0.2
  ends 1 ip netns exec client ping -c1 -W0.5 10.0.0.2
  playdead status --netns client --json | jq -en 'input.faults | length == 2 and all(.late_devices == [])'
}

# tier: slow
test_packets_are_duplicated_reordered_and_corrupted_but_tcp_stays_intact() {
  bridged
  serve peer
  replies() {
    : >/run/replies
    traffic client datagrams 10.0.0.2 200 >/run/replies &
  }
  has() { [ "$(grep -vc sent /run/replies)" = "$1" ]; }
  slow client 10.0.0.2 --duplicate 100% --direction to
  replies
  eventually has 400
  release
  for jitter in 20ms 100ms; do
    slow client 10.0.0.2 --delay 30ms --delay-jitter $jitter
    replies
    eventually has 200
    release
    grep -v sent /run/replies | sort -nc
  done
  slow client 10.0.0.2 --delay 30ms --reorder 30%
  replies
  eventually has 200
  release
  ends 1 sh -c 'grep -v sent /run/replies | sort -nc'
  slow client 10.0.0.2 --corrupt 100% --direction to
  replies
  eventually sh -c 'ip netns exec peer nstat -saz UdpInCsumErrors | grep -Eq " (19.|200) "'
  has 0
  release
  slow client 10.0.0.2 --delay 2ms --corrupt 2% --duplicate 2% --reorder 5%
  traffic client stream 10.0.0.2 500000
}

# clumsy#122: MSS clamping and MTU probing cure a black hole, as on a real path.
# tier: slow
test_a_small_mtu_is_a_black_hole_for_large_packets_only() {
  bridged
  serve peer
  slow switch 10.0.0.2 --mtu 1200
  ip netns exec client ping -c1 -s1172 10.0.0.2
  ends 1 ip netns exec client ping -c1 -W0.5 -s1173 10.0.0.2
  ends 124 timeout 1 ip netns exec client python3 $TRAFFIC stream 10.0.0.2 100000
  for hook in input output; do
    ip netns exec client nft table inet clamp \{ chain $hook \{ type filter hook $hook priority 0\; \
      tcp flags \& syn == syn tcp option maxseg size set 1160\; \}\; \}
  done
  traffic client stream 10.0.0.2 100000
  ip netns exec client nft delete table inet clamp
  for name in client peer; do
    ip netns exec $name sysctl -qw net.ipv4.tcp_mtu_probing=1 net.ipv4.tcp_retries1=1
  done
  traffic client stream 10.0.0.2 100000
  release
  grep 'exceeded --mtu' $log
}

# tier: slow
test_a_rate_limits_throughput_and_senders_see_no_errors() {
  bridged
  serve peer
  ip netns exec client tc qdisc add dev eth0 root handle 7: pfifo
  slow client 10.0.0.2 --rate 8mbit
  [ "$(traffic client stream 10.0.0.2 1000000)" -ge 1000 ]
  traffic client datagrams 10.0.0.2 3000 1400 0 >/run/replies &
  eventually grep -q sent /run/replies
  release
  grep 'exceeded --rate' $log
  ip netns exec client tc qdisc show dev eth0 | grep 'pfifo 7:'
}

# tier: slow
test_healing_releases_the_queued_packets_in_order() {
  bridged
  serve peer
  serve client
  # The released packets do not fit into this queue at once.
  ip netns exec client tc qdisc add dev eth0 root tbf rate 5mbit burst 2kb limit 8kb
  for case in 10.0.0.2/to 10.0.0.2/from 127.0.0.9/to; do
    slow client ${case%/*} --delay 10m --direction ${case#*/}
    traffic client datagrams ${case%/*} 200 >/run/replies &
    eventually grep -q sent /run/replies
    [ "$(wc -l </run/replies)" = 1 ]
    playdead heal --netns client --no-require-hits
    wait $holder
    eventually sh -c '{ echo sent; seq 0 199; } | cmp - /run/replies'
    rm /run/replies
  done
}

# In KiB, without the pages of the program file, which vary with the page cache.
peak_memory_of_holder() { awk '/VmHWM/ { peak = $2 } /RssFile/ { print peak - $2 }' /proc/$holder/status; }

# tier: slow
test_a_full_queue_reports_what_it_dropped() {
  local idle
  namespaces here
  serve here
  slow here 127.0.0.1:7 --delay 10m
  idle=$(peak_memory_of_holder)
  traffic here datagrams 127.0.0.1 2000 60000 0 >/run/replies &
  eventually grep -q sent /run/replies
  # The queue holds 65,536 KiB. An idle holder's memory grows with the size of the program.
  [ $(($(peak_memory_of_holder) - idle)) -lt 65536 ]
  release
  grep -E '[0-9]{3,} overflowed' $log
}

test_nothing_outlives_a_killed_holder() {
  bridged
  serve peer
  slow client 10.0.0.2 --delay 50ms --for 1h
  kill -KILL $holder
  eventually is_clean client
  takes 0 client udp 10.0.0.2
}

# tier: slow
test_traffic_bypasses_a_stopped_holder_and_the_test_cannot_pass() {
  bridged
  serve peer
  slow client 10.0.0.2 --delay 50ms -- sh -c 'until [ -e /run/done ]; do sleep 0.05; done'
  kill -STOP $holder
  eventually sh -c '$PLAYDEAD status --netns client | grep suspended'
  takes 0 client udp 10.0.0.2
  kill -CONT $holder
  eventually sh -c '! $PLAYDEAD status --netns client | grep suspended'
  takes 100 client udp 10.0.0.2
  touch /run/done
  wait $holder || code=$?
  [ $code = 3 ]
  grep 'traffic bypassed the slow link' $log

  slow client 10.0.0.2 --delay 50ms --allow-lockout
  grep 'for 10 min' $log
  kill -STOP $holder
  eventually sh -c '$PLAYDEAD status --netns client | grep suspended'
  sleep 0.1
  playdead heal --netns client --no-require-hits
  code=0
  wait $holder || code=$?
  [ $code = 3 ]
}

test_a_deleted_tap_and_a_new_device_are_reported() {
  bridged
  serve peer
  ends 3 playdead slow --netns client 10.0.0.2 --delay 50ms --privileged -- \
    sh -c 'ip -n client link del pdslow0; until ip netns exec client ping -c1 -W0.2 10.0.0.2; do :; done'
  says 'cannot read from pdslow0'
  slow switch 10.0.0.2 --delay 50ms
  ip -n switch link add late master br0 type veth peer name eth1 netns other
  ends 0 playdead status --netns switch
  says 'late appeared after'
  release
  grep 'were not slowed: late' $log
}

test_a_missing_feature_is_one_line_and_exit_code_4() {
  namespaces here
  ends 4 env PLAYDEAD_KERNEL_LACKS=egress "$PLAYDEAD" slow --netns here 127.0.0.9 --delay 1ms
  says 'slow needs egress rules'
  mount -t tmpfs tmpfs /dev/net
  ends 4 playdead slow --netns here 127.0.0.9 --delay 1ms
  says /dev/net/tun
  [ "$(echo "$said" | wc -l)" = 1 ]
  is_clean here
  ends 0 playdead doctor --netns here
  echo "$said" | grep -E '^limited +here +slow .*/dev/net/tun'
}
