#!/usr/bin/env bash
# The options and rounds that release a590abc7 added to drill. These commands start no lab.

drill=(drill --request true --privileged --json --dry-run)
rounds=rolling-restart,majority-down,long-outage,restore,start-member-down,start-alone
lab=(--etcd-tls --etcd-auth --etcd-host-names --etcd-flag=--enable-v2 --etcd-flag --quota-backend-bytes=100000000)

record "${drill[@]}" --etcd --kinds "$rounds" --setup true "${lab[@]}" -- true
record "${drill[@]}" --etcd --kinds dead-process,dead-host --jobs 4 --jobs 2 -- true

# A start round needs the service's command, and --setup needs --etcd.
record "${drill[@]}" --etcd --kinds start-alone
record "${drill[@]}" n2 --node n1 --setup true -- true
