#!/bin/sh
exec playdead drill --etcd --leads ./is-leader.sh --jobs 6 "$@" -- ./start.sh
