#!/bin/sh
# Run `npm install etcd3@1.1.2` first.
exec playdead drill --etcd --leads ./is-leader.sh "$@" -- ./start.sh
