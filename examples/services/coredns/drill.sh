#!/bin/sh
exec playdead drill --etcd --jobs 4 --request ./works.sh --every 1s ${FIXED:+--privileged} "$@" -- ./start.sh
