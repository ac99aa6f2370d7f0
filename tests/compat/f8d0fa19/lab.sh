#!/usr/bin/env bash
# Lists and roles in the lab actions of release f8d0fa19.

# The leader differs in each run.
record_role() { record "$@" 3>&1 | sed -E 's/etcd[1-3]/etcdN/g' >&3; }

playdead lab up --etcd 3
record_role lab pause a-follower --json
record_role lab resume all --json
playdead quorum --lab lab --wait 30s
record_role lab unplug followers --json
record_role lab plug all --json
playdead quorum --lab lab --wait 30s
record_role lab kill leader --json
record lab kill all
record lab start etcd1,etcd2 --json
record lab start all --json
playdead lab down --purge
