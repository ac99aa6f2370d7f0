#!/bin/sh
# The limit exceeds the TTL of the lock. The job does not use etcd, so works.sh checks the lock instead.
exec playdead drill --etcd --request ./works.sh --every 1s --always ./always.sh --when-alone ./when-alone.sh \
  --max-gap 22s --allow-offline "$@" -- ./start.sh
