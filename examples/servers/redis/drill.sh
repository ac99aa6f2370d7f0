#!/bin/sh
# Needs redis-server. `scripts/election redis-py` installs it, and runs this script.
# TTL is the lock's timeout, in whole seconds.
export TTL="${TTL:-10}"
exec playdead drill --server ./server.sh --ttl "${TTL}s" --leads ./is-leader.sh "$@" -- ./start.sh
