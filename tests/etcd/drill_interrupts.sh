#!/usr/bin/env bash
# A private cluster of `playdead drill --etcd` that does not start. tests/services/drill_interrupts.sh has containers.

source "$TESTS/kit/src/etcd_drill.sh"

# fake_etcd COMMAND: each member runs the command instead of etcd.
fake_etcd() { printf '%s\n' '#!/bin/sh' 'case $* in *--version) exit ;; esac' "$1" | install /dev/stdin etcd; }

# interrupt_start OPTION...: without the signal, drill would wait 30 s for the members.
interrupt_start() {
  local pid start code=0
  rm -f started
  "$PLAYDEAD" drill --etcd --etcd-binary ./etcd "$@" -- true >drill.log 2>&1 &
  pid=$!
  eventually test -e started
  start=$SECONDS
  kill -INT $pid
  wait $pid || code=$?
  ((SECONDS - start < 25))
  [ $code = 1 ]
  grep 'interrupted by a signal' drill.log
  not grep private-drill drill.log
  has_no_lab
}

test_a_signal_ends_the_start_of_the_cluster() {
  fake_etcd "touch $PWD/started; exec sleep 300"
  interrupt_start --request true
  # Here each round starts its own cluster.
  interrupt_start --leads true --kinds leader-frozen
}

test_the_error_of_a_member_does_not_name_the_removed_lab() {
  fake_etcd 'echo out of luck; exit 1'
  ends 1 playdead drill --etcd --etcd-binary ./etcd --request true -- true
  says 'the private cluster did not start' 'out of luck'
  [[ $said != *private-drill* ]] || fail "$said"
  has_no_lab
}
