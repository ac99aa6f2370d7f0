#!/bin/sh
# --max-gap must exceed the TTL of the lock. After a restart of etcd, an old lock can last for another TTL.
exec playdead drill --etcd --request ./works.sh --always ./always.sh --when-alone ./when-alone.sh \
  --max-gap 18s --recover-within 35s "$@" -- ./start.sh
