#!/usr/bin/env bash
# Members that keep talking to each other. Needs cluster.sh.

source "$TESTS/kit/src/hold.sh"

declare -A pids
MEMBER=$(cat "$TESTS/kernel/effect/member.py")
chmod 777 .
umask 0
ip link set lo up

# [as=PREFIX] member NAME HOST:PORT [TARGET...]: starts member.py. Its PID is ${pids[NAME]}.
member() {
  daemon "$1.log" ${as:-} /usr/bin/python3 -Ic "$MEMBER" "$@"
  pids[$1]=$daemon_pid
  eventually test -e "$1.heard"
}

# hears RECEIVER SENDER WAY...: waits until something new has arrived in each way.
hears() {
  local way
  : >"$1.heard"
  for way in "${@:3}"; do eventually grep -q "^$2 $way " "$1.heard"; done
}

# hears_nothing RECEIVER SENDER: the sender tries about 30 times meanwhile.
hears_nothing() {
  local since=${EPOCHREALTIME/,/.} heard
  sleep 1.5
  kill -0 "${pids[$2]}"
  # The receiver may still be reading what had arrived before the fault.
  heard=$(awk -v sender="$2" -v since="$since" '$1 == sender && $3 + 0 > since + 0 { print $1, $2 }' "$1.heard" | sort -u)
  [ -z "$heard" ] || fail "${held:-}: $1 hears $heard"
}

cgroup_of() { sed -n 's/^0:://p' "/proc/${pids[$1]}/cgroup"; }

# nodes_on_loopback NAME=HOST:PORT...: writes nodes.toml.
nodes_on_loopback() {
  local node endpoint
  for node in "$@"; do
    endpoint=${node#*=}
    echo "nodes.${node%=*} = { pid = 1, addresses = [\"$(tr -d '[]' <<<"${endpoint%:*}")\"], client-port = ${endpoint##*:} }"
  done >nodes.toml
}

# three_on_loopback HOST: starts the members a, b and c, which all talk to each other.
three_on_loopback() {
  member a "$1:7010" "$1:7020" "$1:7030"
  member b "$1:7020" "$1:7010" "$1:7030"
  member c "$1:7030" "$1:7010" "$1:7020"
  nodes_on_loopback "a=$1:7010" "b=$1:7020" "c=$1:7030"
  all_hear_each_other
}

all_hear_each_other() {
  local pair
  for pair in 'a b' 'b a' 'a c' 'c a'; do
    # shellcheck disable=SC2086 # Two names.
    hears $pair stream reply dial udp
  done
}
