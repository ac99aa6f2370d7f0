#!/bin/sh
# The limit is the default TTL of the leader key.
exec playdead drill --etcd --request ./works.sh --every 1s --always ./always.sh --max-gap 30s --down 40s "$@" -- ./start.sh
