#!/usr/bin/env bash
# Runs the examples that manual.rs finds in the README and the guides.

source "$TESTS/kit/src/cluster.sh"

# Counts and times vary between runs, and curl's wording varies between versions.
stable_output() {
  sed -E '/^curl:/ { s/\).*//; b }; s/\[[0-9.]+ ms\]//; s/[1-9][0-9]* packets?/some packets/
    s/\([1-9][0-9]* bytes\)/(some bytes)/; s/[0-9-]{10}T[0-9:]{8}Z/some time/; s/\r$//'
}

# Prints a regex for the output on stdin. `...` stands for any lines, or after a space for the rest of one line.
output_pattern() { sed -E 's/[][\.*^$+?(){}|]/\\&/g; s/^(\\\.){3}$/.*/; s/ (\\\.){3}$/ [[:print:]]*/'; }

# prints_what_it_shows COMMAND EXIT_CODE OUTPUT
prints_what_it_shows() {
  source "$TESTS/kit/src/sudo.sh"
  ip link set lo up
  eval "ends $2 as_tester $1"
  stable_output <<<"$3" >shown
  # The page omits the fault's status line, which is too wide.
  stable_output <<<"$said" | sed '1s/.*: active on this host until .*/.../' | diff shown -
}

# steps_print_what_they_show [COMMAND EXIT_CODE OUTPUT]...: runs the steps as a user with full sudo access.
steps_print_what_they_show() {
  local pattern
  source "$TESTS/kit/src/sudo.sh"
  sudoers 'tester ALL=(root) NOPASSWD: ALL'
  while [ $# -gt 0 ]; do
    eval "ends $2 as_tester $1"
    pattern=$(stable_output <<<"$3" | output_pattern)
    [[ $(stable_output <<<"$said") =~ ^$pattern$ ]] || fail "$1 prints:"$'\n'"$said"$'\n'"instead of:"$'\n'"$3"
    shift 3
  done
  has_no_rules
}

# steps_work_in_own_namespace SETUP_SCRIPT [COMMAND EXIT_CODE OUTPUT]...: the script ends with a foreground server.
steps_work_in_own_namespace() {
  daemon /run/server.log bash -ec "${1//sudo /}"
  eventually ip netns exec demo curl -sSI -m 3 127.0.0.1:8000
  steps_print_what_they_show "${@:2}"
}

# fails_only_without_a_timeout COMMAND COMMAND_WITHOUT_TIMEOUT
fails_only_without_a_timeout() {
  source "$TESTS/kit/src/sudo.sh"
  ip link set lo up
  echo 3 >/proc/sys/net/ipv4/tcp_syn_retries
  eval "ends 0 as_tester $1"
  eval "ends 1 as_tester $2"
}

# scenario_passes TOML
scenario_passes() {
  echo "$1" >scenario.toml
  ends 0 playdead lab up --etcd 3
  ends 0 playdead run scenario.toml --out record
  ends 0 playdead lab down --purge
}

# lab_examples_reach_their_faults LAB_GUIDE_SCRIPT CI_GUIDE_SCRIPT
lab_examples_reach_their_faults() {
  printf '#!/bin/sh\netcdctl --endpoints etcd2:2379 put k v || etcdctl --endpoints etcd1:2379 put k v' >./test
  chmod 755 test
  ends 1 bash -ec "$1"
  says 'etcd1:2379 is unhealthy' 'etcd2:2379 is healthy' ' matched '
  [[ $said != *'matched no packets'* ]]
  ends 0 playdead lab down --purge
  ends 0 bash -ec "$2"
  says OK
}
