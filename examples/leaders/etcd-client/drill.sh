#!/bin/sh
# Build leader.rs first, as its header shows.
exec playdead drill --etcd --leads ./is-leader.sh "$@" -- ./start.sh
