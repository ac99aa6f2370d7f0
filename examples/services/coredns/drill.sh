#!/bin/sh
exec playdead drill --etcd --request ./works.sh --every 1s ${FIXED:+--privileged} "$@" -- ./start.sh
