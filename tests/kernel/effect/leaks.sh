#!/usr/bin/env bash
# The leak check finds traffic that passes intact rules, and raises no alarm for traffic that a fault allows.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/effect/helpers.sh"

hosts 3
nodes 3
for i in 1 2 3; do ip -n "n$i" addr add "fd00::$i/64" dev eth0 nodad; done

# A client in n1 that reads from port 7000 of the peer for this many seconds.
read_for() { echo "timeout $2 bash -c \"exec cat </dev/tcp/$1/7000\" >/dev/null; true"; }

# Rewrites the address of n2 around playdead's hooks in n1, so that the rules there never see it.
hide_the_peer() {
  ip -n n2 addr add 10.0.0.7/24 dev eth0
  ip -n n2 addr add fd00::7/64 dev eth0 nodad
  ip netns exec n1 nft -f - <<'END'
table inet other {
  chain out { type route hook output priority -400
    ip daddr 10.0.0.2 tcp dport 7000 ip daddr set 10.0.0.7; ip6 daddr fd00::2 tcp dport 7000 ip6 daddr set fd00::7; }
  chain in { type filter hook prerouting priority -200
    ip saddr 10.0.0.7 tcp sport 7000 ip saddr set 10.0.0.2; ip6 saddr fd00::7 tcp sport 7000 ip6 saddr set fd00::2; }
}
END
}

serve_both_families() {
  as='ip netns exec n2' member v4 0.0.0.0:7000
  as='ip netns exec n2' member v6 '[fd00::7]:7000'
}

# tier: slow
test_a_leak_names_its_connection_and_fails_only_if_hits_are_required() {
  hide_the_peer
  serve_both_families
  for kind in dead-host dead-process hung-process unreachable; do
    ends 3 playdead $kind 10.0.0.2:7000 --netns n1 --inside --require-hits -- bash -c "$(read_for 10.0.0.2 3)"
    says 'ended early' '("cat") received' 'from 10.0.0.2:7000 at 10.0.0.1:'
  done
  ends 0 playdead dead-host fd00::2 --netns n1 --inside --no-require-hits -- bash -c "$(read_for fd00::2 3)"
  says 'warning: ' 'from [fd00::2]:7000 at [fd00::1]:'
}

# tier: slow
test_a_leak_is_found_in_a_flap_and_before_the_end_of_a_lease() {
  hide_the_peer
  serve_both_families
  as='ip netns exec n1' member client 10.0.0.1:7001 10.0.0.2:7000
  hears client v4 reply
  ends 3 playdead flap dead-host 10.0.0.2 --netns n1 --down 1s --up 100ms --require-hits -- sleep 4
  says 'despite the fault'

  { echo '{"do": "inject", "kind": "dead-host", "peers": ["10.0.0.2"], "netns": "n1", "for": "3s", "key": "k"}'
    sleep 4
    echo '{"do": "outcome", "key": "k", "heal": true}'
  } | playdead session >replies
  jq -se '.[1].ok | .verdict == "ended-early" and (.early_ends | map(.cause)) == ["leaked"] and .fails' replies
}

test_a_scenario_blames_only_the_fault_that_leaked_on_a_connection_that_a_later_step_closes() {
  hide_the_peer
  serve_both_families
  mkfifo request reply
  daemon client.log ip netns exec n1 bash -c 'while read -r line <request; do eval "$line"; echo >reply; done'
  cat - nodes.toml >scenario.toml <<'END'
steps = [
  { fault = "dead-host 10.0.0.3 --node n1 --name earlier --no-require-hits" },
  { fault = "dead-host 10.0.0.2 --node n1 --name leaking" },
  { fault = "dead-host 10.0.0.4 --node n1 --name later --no-require-hits" },
  { run = { command = "sleep 0.1; echo 'exec 3</dev/tcp/10.0.0.2/7000; read -rn1 <&3' >request; cat reply" } },
  { run = { command = "echo 'exec 3<&-' >request; cat reply" } },
]
END
  ends 3 playdead run scenario.toml
  says 'leaking ended early' 'from 10.0.0.2:7000 at 10.0.0.1:' 'earlier matched no' 'later matched no'
}

# A controller stops renewing a fault whose count is null.
# tier: slow
test_only_the_final_count_of_a_leaking_fault_is_null() {
  hide_the_peer
  serve_both_families
  as='ip netns exec n1' member client 10.0.0.1:7001 10.0.0.2:7000
  hears client v4 reply
  { echo '{"do": "inject", "kind": "dead-host", "peers": ["10.0.0.2"], "netns": "n1", "name": "db"}'
    sleep 2
    echo '{"do": "count", "name": "db", "netns": "n1", "heal": false}'
    echo '{"do": "count", "name": "db", "netns": "n1", "heal": true}'
  } | playdead session >replies
  jq -se '(.[1].ok | length) == 2 and (.[2] | has("ok") and .ok == null)' replies
}

# tier: slow
test_without_the_cgroup_match_a_local_process_leaks_and_probe_says_so() {
  three_on_loopback 127.0.0.1
  export PLAYDEAD_KERNEL_LACKS=cgroup
  for kind in dead-process hung-process; do
    hold $kind 127.0.0.1:7010
    if [ $kind = hung-process ]; then
      # Its open connections are blocked by their ports. It dials again once the other end has gone.
      ss -K dport = :7020 >/dev/null
    fi
    hears b a stream
    ends 3 playdead probe
    says "process ${pids[a]} (\"python3\") delivered"
    release 3
    says "ended early: process ${pids[a]} (\"python3\") delivered" 'known gap of'
  done
}

# tier: slow
test_a_bridge_that_lets_frames_pass_is_noticed_from_the_peers_sockets() {
  as='ip netns exec n2' member server 10.0.0.2:7000
  as='ip netns exec n1' member client 10.0.0.1:7001 10.0.0.2:7000
  hears client server reply
  [ ! -e /proc/sys/net/bridge ] || sysctl -qw net.bridge.bridge-nf-call-iptables=0
  PLAYDEAD_KERNEL_LACKS=bridge ends 3 playdead dead-host 10.0.0.2 --require-hits -- sleep 2
  says 'from 10.0.0.2:7000 to 10.0.0.1:'
  ends 0 playdead dead-host 10.0.0.2 --require-hits -- sleep 2
}

test_frames_of_a_dead_host_are_a_leak() {
  send='import socket; s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW); s.bind(("eth0", 0))
for _ in range(5): s.send(b"\xff" * 6 + b"\x02" * 6 + b"\x08\x06" + bytes(46))'
  PLAYDEAD_KERNEL_LACKS=egress ends 3 playdead dead-host n2 --nodes nodes.toml --inside --privileged --require-hits -- python3 -c "$send"
  says 'sent 5 frames on eth0'
  # ARP is no hit.
  send+='
socket.socket(type=socket.SOCK_DGRAM).sendto(b"hit", ("10.0.0.2", 9))'
  ends 0 playdead dead-host n2 --nodes nodes.toml --inside --privileged --require-hits -- python3 -c "$send"
}

# tier: slow
test_traffic_that_a_fault_allows_raises_no_alarm() {
  as='ip netns exec n2' member server 10.0.0.2:7000
  as='ip netns exec n2' member ssh 10.0.0.2:7022
  as='ip netns exec n1' member client 10.0.0.1:7001 10.0.0.2:7000 10.0.0.2:7022
  as='ip netns exec n3' member other 10.0.0.3:7001 10.0.0.2:7000
  hears client server reply
  for place in '--netns n1' '' '--netns n2'; do
    for fault in 'dead-host 10.0.0.2 --except 10.0.0.2:7022' 'dead-host 10.0.0.2 --with 10.0.0.1' \
      'dead-host 10.0.0.2 --connections new' 'dead-host 10.0.0.2 --proto udp' 'dead-host 10.0.0.2:7000 --direction to' \
      'hung-process 10.0.0.2:7000' 'flap dead-process 10.0.0.2:7000 --down 300ms --up 300ms' \
      'flap dead-host 10.0.0.2 --down 200ms --up 400ms'; do
      ends 0 playdead $fault $place --require-hits -- sleep 1.3
    done
  done
}

# tier: slow
test_data_in_flight_raises_no_alarm() {
  as='ip netns exec n2' member server 10.0.0.2:7000
  as='ip netns exec n1' member client 10.0.0.1:7001 10.0.0.2:7000
  hears client server reply
  hold slow 10.0.0.2 --delay 400ms --netns n1
  for fault in 'hung-process 10.0.0.2:7000' 'dead-host 10.0.0.2 --direction from --proto ip'; do
    hears client server reply
    ends 0 playdead $fault --netns n2 --require-hits -- sleep 2
  done
  release 0
}

# tier: slow
test_known_gaps_are_repeated_beside_the_verdict() {
  as='ip netns exec n2' member server 10.0.0.2:7000
  ends 0 playdead hung-process 10.0.0.2:7000 --netns n1 --name db --inside --no-require-hits -- sh -c 'echo the command has run'
  [[ $said = *'the command has run'*'known gap of db: the server still executes requests'* ]] || fail "$said"

  has_gap='.gaps | any(startswith("the server still executes requests"))'
  playdead --json hung-process 10.0.0.2:7000 --netns n1 --for 1ms | jq -e "$has_gap"
  playdead --json flap hung-process 10.0.0.2:7000 --netns n1 --down 10ms --up 10ms --cycles 1 --no-require-hits |
    jq -e "($has_gap) and .verdict == \"untested\""
  printf '%s\n' '{"do": "inject", "kind": "hung-process", "peers": ["10.0.0.2:7000"], "netns": "n1", "key": "k"}' \
    '{"do": "outcome", "key": "k", "heal": true}' | playdead session | jq -se ".[1].ok | $has_gap"

  echo 'nodes.far = { via = "ip netns exec n1" }' >far.toml
  ends 0 playdead hung-process 10.0.0.2:7000 --nodes far.toml --node far --name db --no-require-hits -- true
  says 'known gap of db: the server still executes requests'
  ends 0 scenario 'fault = "hung-process 10.0.0.2:7000 --node n1 --name db"' \
    'run.command = "ip netns exec n1 curl -m 1 10.0.0.2:7000 || true"'
  says 'known gap of db: the server still executes requests'
}
