#!/bin/sh
# --timeout leaves time for initdb.
exec playdead drill --etcd --leads ./is-leader.sh --ready ./is-ready.sh --timeout 90s "$@" -- ./start.sh
