#!/bin/sh
# --timeout leaves time for initdb.
exec playdead drill --etcd --leads ./is-leader.sh --ready ./is-ready.sh --jobs 3 --timeout 90s "$@" -- ./start.sh
