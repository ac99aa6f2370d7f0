#!/bin/sh
# Build main.go first, as its header shows.
exec playdead drill --etcd --leads ./is-leader.sh "$@" -- ./start.sh
