#!/usr/bin/env bash
# Hosts on a bridge, etcd members and scenarios. Changes to an empty working directory.

# add_host N [OCTET]: creates the namespace nN with the address 10.0.0.N (or 10.0.0.OCTET) on the bridge.
add_host() {
  local port=p$((++ports))
  ip netns add "n$1"
  # A new namespace inherits forwarding from the host, where Docker turns it on.
  ip netns exec "n$1" sh -c 'echo 0 >/proc/sys/net/ipv4/ip_forward'
  ip link add "$port" up master br0 type veth peer name eth0 netns "n$1"
  printf 'link set lo up\nlink set eth0 up\naddr add 10.0.0.%s/24 dev eth0\n' "${2:-$1}" | ip -n "n$1" -batch -
}

# hosts COUNT: creates n1..nCOUNT. The script's own namespace is 10.0.0.254.
hosts() {
  local i
  ports=0
  printf 'link set lo up\nlink add br0 up type bridge\naddr add 10.0.0.254/24 dev br0\n' | ip -batch -
  for i in $(seq "$1"); do add_host "$i"; done
}

# nodes COUNT [FIELDS]: writes nodes.toml for n1..nCOUNT.
nodes() {
  local i
  for i in $(seq "$1"); do echo "nodes.n$i = { netns = \"n$i\"${2:+, $2} }"; done >nodes.toml
}

# spawn N NAME COMMAND...: starts a server in nN. /run/nN.pid holds the pid of the server that was started last.
spawn() {
  daemon "/run/n$1-$2.log" ip netns exec "n$1" "${@:3}"
  echo "$daemon_pid" >"/run/n$1.pid"
}

# signal SIGNAL N
signal() { kill "-$1" "$(cat "/run/n$2.pid")"; }

# has_no_listener N: a killed server keeps its ports until its last thread has exited.
has_no_listener() { prints_nothing ip netns exec "n$1" ss -Hltn; }

# start_etcd N COUNT [FLAG...]: starts the member mN of the cluster m1..mCOUNT. Later flags override earlier ones.
start_etcd() {
  local i cluster=
  for i in $(seq "$2"); do cluster+=",m$i=http://10.0.0.$i:2380"; done
  spawn "$1" etcd etcd --name "m$1" --data-dir "/run/m$1" --initial-cluster "${cluster#,}" \
    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "http://10.0.0.$1:2379" \
    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls "http://10.0.0.$1:2380" "${@:3}"
}

# add_learner N: adds mN to the running members m1..m(N-1). It can start only once all of them list it.
# etcd may drop the request during an election, or apply it without a reply, so only the lists decide.
add_learner() {
  local i
  for i in $(seq $(($1 - 1))); do eventually lists_or_adds_learner "$i" "$1"; done
}

lists_or_adds_learner() {
  local url=http://10.0.0.$2:2380
  curl -sf -m 5 "10.0.0.$1:2380/members" | grep -F "$url" && return
  etcdctl --endpoints "10.0.0.$1:2379" member add "m$2" --learner --peer-urls "$url"
  return 1
}

# health [QUORUM ARGUMENT...]: prints `MEMBER:LIVE/QUORUM` for each view, sorted, and then `leader:NAME`.
health() {
  [ $# -gt 0 ] || set -- --nodes nodes.toml
  playdead quorum --json "$@" | tee /run/health.json | jq -r '
    [(.views | sort_by(.member)[] | "\(.member):\(.live.answer)/\(.quorum.answer)"), "leader:\(.quorum.leader)"] | join(" ")'
}

health_matches() { health "${@:2}" | grep -E "$1" >/dev/null; }

# becomes REGEX [QUORUM ARGUMENT...]: waits until the output of `health` matches.
becomes() { (eventually health_matches "$@") || fail "$(cat /run/health.json)"; }

# The leader in the last output of `health`.
leader() { jq -r .quorum.leader /run/health.json; }

# scenario STEP...: runs the steps on nodes.toml. Each is the inside of a TOML table.
scenario() {
  { echo "steps = ["; printf '{ %s },\n' "$@"; echo "]"; cat nodes.toml; } >scenario.toml
  playdead run scenario.toml --seed 1 --privileged
}

# A `via` command finds playdead on the PATH.
mkdir /run/bin /run/work
ln -s "$PLAYDEAD" /run/bin/playdead
ln -s "$TESTS/kit/src/control-server" /run/bin
PATH=/run/bin:$PATH
cd /run/work || exit
