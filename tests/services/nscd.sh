#!/usr/bin/env bash
# Name lookups in a lab, on a machine that runs nscd.

test_a_labs_names_resolve_beside_nscd() {
  mkdir /run/nscd
  printf '%s\n' 'enable-cache hosts yes' 'persistent hosts no' >/run/nscd.conf
  daemon /run/nscd.log nscd --foreground --config-file /run/nscd.conf
  eventually nscd --statistics
  playdead lab up --etcd 1

  ends 0 playdead lab exec agent -- getent ahostsv4 "$HOSTNAME" etcd1
  says 10.77.0.10 10.77.0.11
  # The machine keeps its cache.
  ends 0 nscd --statistics
  playdead lab down --purge
}
