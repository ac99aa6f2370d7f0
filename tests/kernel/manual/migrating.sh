#!/usr/bin/env bash
# Runs the examples that migrating.rs finds in docs/migrating.md.

source "$TESTS/kit/src/cluster.sh"

# cuts_one_port COMMAND
cuts_one_port() {
  hosts 3
  printf '%s\n' 'nodes.a.netns = "n1"' 'nodes.b.netns = "n2"' >playdead.toml
  for n in 1 2 3; do for port in 7000 7001; do spawn $n $port python3 -m http.server $port; done; done
  for n in 1 2 3; do for port in 7000 7001; do eventually curl -s 10.0.0.$n:$port; done; done
  eval "$1"
  for from in 1 2 3; do for to in 1 2 3; do for port in 7000 7001; do
    case $from-$to:$port in
      1-2:7000 | 2-1:7000 | 1-1:7000) ends 28 ip netns exec n$from curl -sm 0.5 10.0.0.$to:$port ;;
      *) ends 0 ip netns exec n$from curl -sm "$DEADLINE" 10.0.0.$to:$port ;;
    esac
  done done done
}

# hides_the_kill SCRIPT
hides_the_kill() {
  source "$TESTS/kit/src/sudo.sh"
  ip link set lo up
  echo "$1" >example
  PATH=/run/bin:/usr/bin:/bin ends 28 as_tester bash example
  says '200 OK' matched
  ends 7 curl -s localhost:8000
}
