#!/bin/sh
exec playdead drill --etcd --leads ./is-leader.sh --jobs 5 "$@" -- ./start.sh
