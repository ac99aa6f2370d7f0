#!/usr/bin/env bash
# Helpers for every script of `own_machine::run`.
set -eu
trap 'echo "line $LINENO: $BASH_COMMAND"' ERR

# ends CODE COMMAND...: runs a command that must exit with this code.
ends() {
  local code=$1 got=0
  shift
  said=$("$@" 2>&1) || got=$?
  [ "$got" = "$code" ] || { echo "$* ends with $got: $said"; exit 1; }
}

# says TEXT...: each text must be in the output of the last `ends`.
says() {
  local text
  for text in "$@"; do
    case $said in *"$text"*) ;; *) echo "does not say \"$text\": $said"; exit 1 ;; esac
  done
}

# eventually COMMAND...: retries for $DEADLINE seconds.
eventually() {
  local deadline=$((SECONDS + DEADLINE))
  until "$@" >/dev/null 2>&1; do
    [ "$SECONDS" -lt "$deadline" ] || { echo "timed out waiting until this succeeds: $*"; exit 1; }
    sleep 0.05
  done
}

playdead() { "$PLAYDEAD" "$@"; }

# A link between two new namespaces, with 10.0.0.1 and 10.0.0.2 on it.
link() {
  ip netns add "$1"; ip netns add "$2"
  ip -n "$1" link add eth0 type veth peer name eth0 netns "$2"
  ip -n "$1" addr add 10.0.0.1/24 dev eth0; ip -n "$2" addr add 10.0.0.2/24 dev eth0
  for place in "$1" "$2"; do ip -n "$place" link set eth0 up; ip -n "$place" link set lo up; done
}
