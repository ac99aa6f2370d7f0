#!/bin/sh
# For --always: if the agent claims the lock, etcd agrees.
claim=$(curl -sS 127.0.0.1:8000/lock) || exit
[ -n "$claim" ] || exit 0
owner=$(etcdctl get lock --print-value-only) || exit
[ "$owner" = "$claim" ] || { echo "the agent claims a lock that it does not have"; exit 1; }
