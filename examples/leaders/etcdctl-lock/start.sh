#!/bin/sh
# A job that must run on only one machine, under the lock of etcd's concurrency package.
job='python3 -m http.server --bind 127.0.0.1 8000'
[ -n "$FIXED" ] || exec etcdctl lock job -- $job

# Without a command, etcdctl prints the key when it has the lock, and exits when it has lost it.
# It notices that up to a second late, so the next holder must wait before it starts the job.
while sleep 1; do
  etcdctl lock --ttl 15 --keepalive-timeout 1s job | { read -r _ || exit; (sleep 3; exec $job) & cat; kill $!; }
done
