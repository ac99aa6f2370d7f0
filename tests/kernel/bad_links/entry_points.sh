#!/usr/bin/env bash
# `slow` through the command line, sudo, remote nodes, sessions, scenarios, storms, probes and the library.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# `takes MS` checks a lower bound for a round trip to n1. `oversize` sends one packet that `--mtu 500` drops.
hosts 2
nodes 2
chmod 777 .
spawn 1 web python3 -m http.server 80
cat >/run/bin/takes <<'END'
#!/bin/bash
start=$EPOCHREALTIME
exec 3<>/dev/tcp/10.0.0.1/80 && [ $((${EPOCHREALTIME/./} - ${start/./})) -ge $(($1 * 1000)) ]
END
cat >/run/bin/oversize <<'END'
#!/bin/bash
printf %01000d 0 >/dev/udp/10.0.0.1/9 && takes 0
END
chmod 755 /run/bin/takes /run/bin/oversize
eventually takes 0
slow="slow 10.0.0.1 --delay 50ms --mtu 500"
is_active() { playdead status --json | jq -en 'input.faults[0].active'; }

# tier: slow
test_a_command_is_slowed_as_root_and_through_sudo() {
  for run in playdead "as_tester playdead"; do
    ends 0 $run $slow --require-hits -- sh -c 'takes 100 && oversize'
    says "slow 10.0.0.1 (delay 50ms, mtu 500): active" "and dropped 1" "1 exceeded --mtu"
    ends 0 $run $slow --json -- oversize
    grep '^{' <<<"$said" | jq -es '.[0].faults[0].detail == "delay=50ms,mtu=500"
    and .[1].matched.to > 1 and .[1].dropped.packets == 1 and .[1].dropped.mtu == 1'
    ends 0 $run $slow --after 1ms --for 1h -- sh -c 'until takes 100; do sleep 0.05; done'
    ends 0 $run flap $slow --down 1h --up 1s --json -- sh -c 'takes 100 && oversize'
    grep '^{' <<<"$said" | jq -e '.edges[0].edge == "down" and .dropped.packets == 1'
  done
  has_no_rules
}

# tier: slow
test_it_stays_in_the_foreground_until_it_is_healed_or_its_time_is_over() {
  playdead $slow --name link >report &
  eventually is_active
  takes 100
  oversize
  ends 0 playdead status
  says "slow delay=50ms,mtu=500" "when process"
  playdead status --json | jq -en 'input.faults[0] | .kind == "slow" and .detail == "delay=50ms,mtu=500" and .held'
  playdead heal --no-require-hits link
  wait $!
  grep 'link matched .* and dropped 1$' report
  start=$EPOCHREALTIME
  ends 0 playdead $slow --for 300ms --no-require-hits
  says "for 300 ms or until process" "and dropped 0"
  [ $((${EPOCHREALTIME/./} - ${start/./})) -ge 300000 ]
  has_no_rules
}

test_a_command_fails_if_its_traffic_bypassed_a_stopped_holder() {
  for flap in "" "--down 1h --up 1s"; do
    ends 3 playdead $slow $flap -- sh -c 'takes 100; kill -STOP $PPID; takes 0; kill -CONT $PPID'
    says "ended early: traffic bypassed"
  done
  has_no_rules
}

test_bad_options_are_rejected_and_a_dry_run_shows_the_good_ones() {
  ends 2 playdead slow 10.0.0.1
  says "at least one of"
  ends 2 playdead slow 10.0.0.1 --reorder 5%
  says "needs --delay"
  ends 2 playdead slow 10.0.0.1 --rate 1mbps
  says "invalid rate"
  ends 2 playdead $slow --jitter 20ms
  says "did you mean --delay-jitter"
  ends 0 playdead $slow --delay-jitter 20ms --rate 1mbit --reorder 5% --duplicate 1 --corrupt 0.1% --dry-run
  says "delay 50ms, delay-jitter 20ms, rate 1mbit, reorder 5%, duplicate 1%, corrupt 0.1%, mtu 500" "do not load them"
  ends 0 playdead explain slow -v
  says "but later" "table netdev" "ip daddr @hosts4" 'fwd to "pdslow0"'
  mount -t tmpfs tmpfs /dev/net
  ends 4 playdead $slow --after 1h -- touch ran
  says /dev/net/tun
  [ ! -e ran ]
  has_no_rules
}

# tier: slow
test_a_remote_node_stays_slow_while_its_lease_is_renewed() {
  sed -i 's/netns = "/via = "ip netns exec /' nodes.toml
  remote="slow 10.0.0.1:80 10.0.0.1:9 --delay 50ms --mtu 500 --node n1 --nodes nodes.toml"
  ends 0 playdead $remote --require-hits -- sh -c 'oversize && sleep 11 && takes 100'
  says "and dropped 1"
  "$PLAYDEAD" $remote --for 1h >report &
  eventually is_active
  takes 100
  kill $!
  wait $!
  grep 'and dropped 0$' report
  ends 0 scenario "fault = \"$slow --node n1 --for 1h\"" 'run.command = "takes 100 && oversize"'
  says "1 exceeded --mtu"
  has_no_rules
}

# tier: slow
test_a_session_renews_the_fault_counts_its_drops_and_ends_it() {
  coproc playdead session
  request() {
    echo "$1" >&"${COPROC[1]}"
    read -r reply <&"${COPROC[0]}"
    echo "$reply"
    jq -e "$2" <<<"$reply"
  }
  inject='{"do":"inject","require-hits":false,"kind":"slow:delay=50ms,mtu=500","peers":["10.0.0.1"],"name":"link","for":"1m"}'
  request '{"do":"inject","kind":"slow","peers":["10.0.0.1"]}' '.code == 2'
  request "$inject" .ok
  takes 100
  oversize
  request '{"do":"renew","name":"link","for":"1h"}' .ok
  request '{"do":"status"}' '.ok.document.faults[0].left_ms > 60000'
  request '{"do":"counters","name":"link"}' '.ok.dropped.packets == 1 and .ok.to_peer.packets > 1'
  request '{"do":"heal","names":["link"]}' '.ok.document.healed[0].dropped.mtu == 1'
  request "$inject" .ok
  session=$COPROC_PID
  requests=${COPROC[1]}
  exec {requests}>&-
  wait $session
  has_no_rules
}

# tier: slow
test_scenarios_and_storms_inject_it() {
  ends 0 scenario "fault = \"$slow --node n1\"" 'run.command = "takes 100 && oversize"' 'heal = "all"' \
    "flap = \"$slow --node n1 --down 1h --up 1s\"" 'run.command = "takes 100"'
  says "1 exceeded --mtu"
  nodes 1 'check = "tcp", client-port = 80'
  ends 0 playdead storm --nodes nodes.toml --kinds slow --every 1s --for 1h --out storm -- \
    sh -c 'until takes 400; do sleep 0.05; done; until grep -q \"event\":\"healed\" storm/events.jsonl; do sleep 0.05; done'
  says "slow n1"
  has_no_rules
}

# tier: slow
test_a_probe_checks_the_delay_and_admits_what_it_cannot_check() {
  probe() { ends "$1" playdead slow "${@:2}" --no-require-hits --privileged -- playdead probe --timeout 5s; }
  probe 0 10.0.0.1 --delay 50ms
  says "adds at least 100.00 ms"
  probe 0 10.0.0.1:81 --delay 50ms --delay-jitter 10ms --direction to --rate 1mbit
  says "adds at least 40.00 ms" "not delay-jitter=10ms,rate=1mbit"
  for delay in '--delay 75ms' ''; do
    probe 1 10.0.0.1 $delay --delay-jitter 100ms
    says inconclusive "only if every packet is delayed"
  done
  probe 1 10.0.0.1 --rate 1mbit
  says inconclusive
  probe 1 10.0.0.1 --delay 50ms --reorder 5
  says inconclusive
  probe 1 10.0.0.1 --delay 50ms --proto udp
  says inconclusive

  playdead dead-host 10.0.0.254 --netns n1 --proto ip
  ends 1 playdead $slow --name link --privileged -- playdead probe --fault link --timeout 100ms
  says "did not reply"
  playdead heal --no-require-hits --netns n1
  # A probe from this namespace bypasses the rules in n2.
  ends 3 playdead slow 10.0.0.1 --delay 1m --netns n2 --no-require-hits --privileged -- playdead probe --from /proc/self/ns/net
  says "NOT as expected: 10.0.0.1:9 replied in"
  has_no_rules
}
