#!/bin/sh
exec playdead drill --etcd --setup ./setup.sh --request ./works.sh --every 1s --when-alone ./when-alone.sh \
  --privileged "$@" -- ./start.sh
