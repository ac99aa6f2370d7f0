#!/usr/bin/env bash
# `lab up` of release 8a23b548 reports its etcd, whose path depends on the machine.

record lab up --etcd 1 --json 3>&1 | jq -cn 'input | .stdout.etcd.path |= endswith("/etcd")' >&3
playdead lab down --purge
