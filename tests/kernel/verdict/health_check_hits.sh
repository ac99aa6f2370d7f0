#!/usr/bin/env bash
# Faults affect a scenario's health checks, but do not count them as hits.

source "$TESTS/kit/src/cluster.sh"

# n1 is the client and the observer, and n2 and n3 are members. `run STEP...` leaves its record in `out`.
hosts 3
for i in 1 2 3; do ip -n n$i addr add fd00::$i/64 dev eth0 nodad; done
echo '/ 200' >routes
for i in 2 3; do
  spawn $i http python3 "$TESTS/kernel/scenario/http_server.py" 80 routes --ipv6
  eventually curl -so /dev/null 10.0.0.$i
done
member() { echo "nodes.n$1 = { ${2:-netns = \"n$1\"}, addresses = [\"$prefix$1\"], check = { http = \"/\" }, client-port = 80, peer-port = 80 }"; }
use_prefix() {
  prefix=$1
  {
    echo "nodes.n1 = { netns = \"n1\", addresses = [\"${prefix}1\"] }"
    member 2 "${2:-}"
    member 3
  } >nodes.toml
}
run() {
  rm -rf out
  {
    echo "telemetry = { ${telemetry:-from = \"n1\", every = \"20ms\"} }"
    echo "steps = ["
    printf '{ %s },\n' "$@"
    echo "]"
    cat nodes.toml
  } >scenario.toml
  playdead run scenario.toml --privileged --out out
}
hits() { jq -s 'map(select(.event == "healed").packets | add) | add' out/events.jsonl; }
forget_neighbours() { for i in 1 2 3; do ip -n n$i neigh flush all; done; }
checks='expect = { live = "n3", from = "n1" }'
client() { echo "run = { node = \"n1\", any-exit = true, command = \"curl -sgm 0.3 $1\" }"; }

# only_the_client_counts URL STEP
only_the_client_counts() {
  ends 3 run "$2" "$checks"
  [ "$(hits)" = 0 ]
  ends 0 run "$2" "$(client "$1")"
  [ "$(hits)" -gt 0 ]
}

# tier: slow
test_no_kind_counts_them_on_the_client() {
  use_prefix 10.0.0.
  for fault in 'dead-host n2' 'dead-process n2:80' 'hung-process n2:80' 'unreachable n2' 'slow n2 --delay 5ms' \
    'lossy n2 --percent 100' 'dead-host n2 --direction from'; do
    only_the_client_counts 10.0.0.2 "fault = \"$fault --node n1\""
  done
  only_the_client_counts 10.0.0.2:81 'fault = "hush n2:80-81 --node n1"'
}

# tier: slow
test_they_do_not_count_on_the_member_or_in_a_partition_or_over_ipv6() {
  use_prefix 10.0.0.
  only_the_client_counts 10.0.0.2 'partition = "n1,n3 n2"'
  only_the_client_counts 10.0.0.2 'fault = "dead-process n2:80 --node n2"'
  only_the_client_counts 10.0.0.2 'flap = "dead-process n2:80 --node n1 --down 1m --up 1s"'
  use_prefix fd00::
  only_the_client_counts 'http://[fd00::2]' 'fault = "dead-host n2 --node n1"'
  only_the_client_counts 'http://[fd00::2]' 'fault = "dead-process n2:80 --node n1"'
}

# tier: slow
test_they_do_not_count_on_a_remote_host() {
  use_prefix 10.0.0. 'via = "ip netns exec n2"'
  only_the_client_counts 10.0.0.2 'partition = "n1,n3 n2"'
  only_the_client_counts 10.0.0.2 'fault = "dead-host n1 --node n2"'
  [[ $said != *'older than'* ]]
}

# Until a neighbour replies, no IP packet is sent to it.
test_a_first_contact_counts_only_if_it_is_the_clients() {
  telemetry='on = false'
  for url in 10.0.0.2 'http://[fd00::2]'; do
    [ $url = 10.0.0.2 ] && use_prefix 10.0.0. || use_prefix fd00::
    for step in 'fault = "dead-host n2 --node n1"' 'partition = "n1 n2"'; do
      forget_neighbours
      ends 3 run "$step" 'expect = { not-live = "n2", from = "n1" }'
      [ "$(hits)" = 0 ]
      jq -es 'map(select(.event == "expect").met) == [true]' out/events.jsonl
      forget_neighbours
      ends 0 run "$step" "$(client "$url")"
    done
  done
}

# tier: slow
test_they_use_up_neither_an_accept_queue_nor_the_icmp_rate() {
  use_prefix 10.0.0.
  many_checks='repeat = { times = 4, steps = [{ expect = { not-live = "n2", from = "n1" } }] }'
  connect="python3 -c 'import socket; socket.create_connection((\\\"10.0.0.2\\\", 80), 0.9)'"
  ends 0 run 'fault = "unreachable n2 --node n1"' "$many_checks" \
    "run = { node = \"n1\", exit = 1, output = \"No route to host\", command = \"$connect\" }"
  ends 0 run 'fault = "hung-process n2:80 --backlog 0 --node n1"' 'expect = { not-live = "n2", from = "n1" }' \
    "run = { node = \"n1\", command = \"$connect\" }" "$(client 10.0.0.2)"
}

# tier: slow
test_they_do_not_count_on_a_bridge_and_nft_accepts_the_rules() {
  use_prefix 10.0.0.
  for fault in 'dead-host n2' 'dead-process n2:80' 'hung-process n2:80' 'unreachable n2'; do
    only_the_client_counts 10.0.0.2 "fault = \"$fault --pid $$\""
    nft -c -f out/rules/*
  done
}

# tier: slow
test_they_do_not_count_outside_a_scenario_either() {
  use_prefix 10.0.0.
  ends 3 playdead dead-process n2:80 --node n1 --nodes nodes.toml --require-hits --privileged -- \
    playdead quorum --nodes nodes.toml --from n1
  says 'matched no packets'
}

# tier: slow
test_a_check_in_progress_is_not_among_the_closed_connections() {
  use_prefix 10.0.0.
  # The stopped server keeps both requests waiting.
  signal STOP 2
  playdead quorum --nodes nodes.toml --timeout 1m &
  curl -s 10.0.0.2 &
  is_connected() { ip netns exec n2 ss -Htn state established "sport = 80 and $1" | grep .; }
  eventually is_connected 'dport >= 62500'
  eventually is_connected 'dst 10.0.0.254 and dport < 62500'
  playdead dead-process 10.0.0.2:80 --netns n2 --json | jq -e '.faults[0].connections_ended == 1'
}
