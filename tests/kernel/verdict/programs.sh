#!/usr/bin/env bash
# A client in n1 and an echo server in n2 that do what a test tells them. Needs cluster.sh.

source "$TESTS/kit/src/hold.sh"

declare -A pids
chmod 777 .

# program N NAME: starts program.py in nN, or in the test's own namespace if N is empty. Its PID is ${pids[NAME]}.
program() {
  mkfifo "$2.in" "$2.out"
  daemon "$2.log" ${1:+nsenter "--net=/run/netns/n$1"} /usr/bin/python3 -I "$TESTS/kernel/verdict/program.py" "$2"
  pids[$2]=$daemon_pid
  tell "$2" pass
}

# tell NAME STATEMENTS
tell() {
  local result
  echo "$2" >"$1.in"
  result=$(cat "$1.out")
  [ "$result" = 'done' ] || fail "${held:-}: $1: $2: $result"
}

client_and_server() {
  hosts 3
  for n in 1 2 3; do ip -n n$n addr add fd00::$n/64 dev eth0 nodad; done
  program 2 server
  program 1 client
  tell server 'serve(80)'
}

# each_view FUNCTION: calls it for each IP version and each namespace that can hold the fault, and with a scope. Sets
# $host and $peer to the server's address, and $where to the flags.
# shellcheck disable=SC2034 # The function reads $peer.
each_view() {
  for host in 10.0.0.2 fd00::2; do
    peer=$host
    [[ $host != *:* ]] || peer="[$host]"
    for where in '--netns n1' "--netns n1 --scope pid:${pids[client]}" '--netns n2' ''; do "$@"; done
  done
}

# hold_here ARGUMENT...: holds a fault where `each_view` says.
hold_here() {
  # shellcheck disable=SC2086 # Several flags.
  hold "$@" $where
}

is_untested() {
  release 3
  says 'matched no packets'
}

# has_raw_counts [FLAG...]: `status` shows packets, whatever the verdict.
has_raw_counts() { playdead status --json "$@" | jq -e '[.. | .packets? | numbers] | add > 0'; }
