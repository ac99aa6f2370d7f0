#!/bin/sh -e
# The job runs, and etcd has its lock.
curl -sSf -o /dev/null 127.0.0.1:8000
etcdctl get --prefix --keys-only job/ | grep -q job/ || { echo "the job runs without the lock"; exit 1; }
