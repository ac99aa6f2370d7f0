#!/bin/sh
# Run `pip install -r requirements.txt` first, in a virtual environment.
exec playdead drill --etcd --leads ./is-leader.sh "$@" -- ./start.sh
