#!/bin/sh
exec playdead drill --etcd --request ./works.sh --every 1s --timeout 90s "$@" -- ./start.sh
