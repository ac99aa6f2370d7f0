#!/bin/sh
# TTL is the lock's timeout, in whole seconds.
ttl=${TTL:-10}
exec playdead drill --server 'redis-server --protected-mode no --dir "$PLAYDEAD_WORK"' \
  --ttl "${ttl}s" --leads ./is-leader.sh "$@" -- env FIXED="$FIXED" TTL="$ttl" python3 redis_leader.py
