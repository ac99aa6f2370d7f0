#!/usr/bin/env bash
# `playdead lab`, as its users run it: real namespaces, real etcd. Needs root and etcd, and fails without.

source "$TESTS/kit/src/cluster.sh"

test_signals_reach_an_etcd_that_a_wrapper_starts_without_exec() {
  mkdir bin
  printf '#!/bin/sh\n%s "$@"\nexit $?\n' "$(command -v etcd)" >bin/etcd
  chmod 755 bin/etcd
  PATH=$PWD/bin:$PATH ends 0 playdead lab up --etcd 1 --heartbeat-interval 50
  ports() { ip netns exec lab-etcd1 ss -Hltnp; }
  is_paused() { grep -q '^State:.T' "/proc/$(ports | grep -o 'pid=[0-9]*' | sed -n '1s/pid=//p')/status"; }
  ends 0 playdead lab pause etcd1
  eventually is_paused
  ends 0 playdead lab resume etcd1
  ends 1 is_paused
  for verb in kill stop; do
    ends 0 playdead lab $verb etcd1
    ends 0 ports
    [ -z "$said" ]
    ends 0 playdead lab start etcd1
    eventually playdead lab exec agent -- etcdctl --endpoints etcd1:2379 put key value
  done
  ends 0 playdead lab down --purge
}
