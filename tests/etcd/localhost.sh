#!/usr/bin/env bash
# A cluster on 127.0.0.1, as etcd's Procfile starts it: its members are told apart by their processes.

# As on a developer's machine: one address would take all members with it.
test_a_member_that_shares_its_address_with_others_is_not_taken_for_a_host() {
  ip link set lo up
  cluster=a=http://127.0.0.1:2380,b=http://127.0.0.1:12380
  for one in a: b:1; do
    name=${one%:*} first=${one#*:}
    etcd --name "$name" --data-dir "/run/$name" --initial-cluster "$cluster" \
      --listen-client-urls "http://127.0.0.1:${first}2379" --advertise-client-urls "http://127.0.0.1:${first}2379" \
      --listen-peer-urls "http://127.0.0.1:${first}2380" \
      --initial-advertise-peer-urls "http://127.0.0.1:${first}2380" >"/run/$name.log" 2>&1 &
  done
  eventually curl -sf http://127.0.0.1:2379/health
  eventually curl -sf http://127.0.0.1:12379/health
  ends 2 playdead dead-host 'etcd://127.0.0.1:12379?leader'
  says "127.0.0.1"
  prints_nothing nft list tables
  ends 0 playdead dead-process 'etcd://127.0.0.1:12379?leader'
  kill %1 %2
}
