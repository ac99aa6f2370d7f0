#!/bin/sh
exec playdead drill --etcd --leads ./is-leader.sh "$@" -- ./start.sh
