#!/bin/sh
# Needs consul and curl. `scripts/election consul-lock` installs them, and runs this script.
# Consul keeps a session for up to twice its TTL of 15 s, and then holds the lock back for 15 s more.
exec playdead drill --server ./server.sh --server-ready ./ready.sh --ttl 45s --leads ./is-leader.sh "$@" -- ./start.sh
