#!/bin/sh
exec playdead drill --etcd --jobs 2 --request ./works.sh --every 1s --timeout 90s "$@" -- ./start.sh
