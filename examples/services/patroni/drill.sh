#!/bin/sh
# --max-gap must exceed the TTL of the leader key.
exec playdead drill --etcd --request ./works.sh --every 1s --always ./always.sh --when-alone ./when-alone.sh \
  --max-gap 35s "$@" -- ./start.sh
