#!/bin/sh
# Install kube-apiserver, etcd and openssl, and run `pip install -r requirements.txt` in a virtual environment.
# The TTL is the lease duration of 10 s plus one retry period.
exec playdead drill --server ./server.sh --server-ready 'curl -sSfk https://127.0.0.1:6443/readyz' --timeout 2m \
  --ttl 12s --leads ./is-leader.sh "$@" -- ./start.sh
