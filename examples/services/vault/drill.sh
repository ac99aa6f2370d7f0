#!/bin/sh
# --max-gap must exceed the TTL of Vault's lock, which is 15 s. After an outage, an old lock can last for another TTL.
exec playdead drill --etcd --etcd-tls --etcd-auth --request ./works.sh --every 1s \
  --when-alone ./when-alone.sh --max-gap 20s --recover-within 35s --timeout 60s "$@" -- ./start.sh
