#!/bin/sh
# Needs Debian's zookeeper package. `scripts/election kazoo` installs it, and runs this script.
# The TTL is the session timeout of 10 s plus one tick of the server.
exec playdead drill --server ./server.sh --server-ready ./ready.sh --ttl 11s --leads ./is-leader.sh "$@" -- ./start.sh
