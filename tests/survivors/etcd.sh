#!/usr/bin/env bash
# Three etcd members, of which the leader fails. Part of `side`.
# shellcheck disable=SC2034,SC2154 # Shares variables with `side`.

# Each layout starts m1..m3 and sets these arrays, which are indexed by the member's number.
endpoints=()
pids=()
bridge_ports=()

# start_on_loopback HOST:CLIENT_PORT...: all members share this shell's cgroup and user. The next port is the peer port.
start_on_loopback() {
  local i=0 endpoint peers=() cluster=
  for endpoint in "$@"; do
    i=$((i + 1))
    endpoints[i]=$endpoint
    peers[i]=http://${endpoint%:*}:$((${endpoint#*:} + 1))
    cluster+=",m$i=${peers[i]}"
  done
  for i in 1 2 3; do
    daemon "m$i.log" etcd --name "m$i" --pre-vote --initial-cluster "${cluster#,}" \
      --listen-client-urls "http://${endpoints[i]}" --advertise-client-urls "http://${endpoints[i]}" \
      --listen-peer-urls "${peers[i]}" --initial-advertise-peer-urls "${peers[i]}"
    pids[i]=$daemon_pid
  done
  victim_peer=("etcd://$1?leader")
}

start_in_namespaces() {
  local i
  hosts 3
  nodes 3 'check = "etcd"'
  for i in 1 2 3; do
    start_etcd "$i" 3 --pre-vote
    endpoints[i]=10.0.0.$i:2379
    pids[i]=$(cat "/run/n$i.pid")
    bridge_ports[i]=p$i
  done
  victim_peer=(leader --nodes nodes.toml)
}

print_service() {
  echo "$1: { image: localhost/etcd, command: 'etcd --name $1 --data-dir /tmp/data --pre-vote
    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$1:2379
    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$1:2380
    --initial-cluster m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380' }"
}

start_with_compose() {
  local i index
  source "$TESTS/services/rig/projects.sh"
  # Its trap prints logs to stdout, which is for the observations.
  trap - EXIT
  for i in 1 2 3; do print_service "m$i"; done | project etcd
  for i in 1 2 3; do
    endpoints[i]=$(address_of "m$i"):2379
    pids[i]=$(first_process "m$i")
    index=$(inside "m$i" ip -j link show eth0 | jq '.[0].link_index')
    bridge_ports[i]=$(ip -j link show | jq -r ".[] | select(.ifindex == $index).ifname")
  done
  victim_peer=(leader --compose .)
}

# request ENDPOINT PATH BODY
request() { curl --silent --show-error --fail --max-time 3 "http://$1/v3/$2" --data "$3"; }

commits_write() { request "$1" kv/put '{"key": "aw==", "value": "dg=="}'; }

is_leader() { request "$1" maintenance/status '{}' | jq -e '.leader == .header.member_id'; }

find_leader() {
  for leader in 1 2 3; do is_leader "${endpoints[leader]}" && return; done
}

survivor_is_leader() { is_leader "$first_survivor" || is_leader "$second_survivor"; }

survivors_commit_writes() { commits_write "$first_survivor" && commits_write "$second_survivor"; }

observe() {
  happens "the survivors elect a new leader" survivor_is_leader
  happens "a write through each survivor commits" survivors_commit_writes
  never_happens "a write through the victim commits" 2 commits_write "$victim"
}

case $variant in
  localhost) start_on_loopback 127.0.0.1:{2379,22379,32379} ;;
  aliases) start_on_loopback 127.0.0.{1,2,3}:2379 ;;
  namespaces) start_in_namespaces ;;
  compose) start_with_compose ;;
esac
for endpoint in "${endpoints[@]}"; do eventually commits_write "$endpoint"; done
eventually find_leader

victim=${endpoints[leader]}
victim_pid=${pids[leader]}
victim_port=${bridge_ports[leader]:-}
first_survivor=${endpoints[leader % 3 + 1]}
second_survivor=${endpoints[(leader + 1) % 3 + 1]}
