#!/bin/sh
exec playdead drill --etcd --setup ./setup.sh --request ./works.sh --every 1s ${FIXED:+--privileged} \
  "$@" -- ./start.sh
