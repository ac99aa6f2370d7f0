#!/bin/sh
# Needs kube-apiserver, etcd, openssl and curl. `scripts/election client-go` installs them, and runs this script.
# The TTL is the lease duration of 15 s plus one retry period.
exec playdead drill --server ./server.sh --server-ready ./ready.sh --timeout 2m \
  --ttl 17s --leads ./is-leader.sh "$@" -- ./start.sh
