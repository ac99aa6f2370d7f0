#!/bin/sh
# Install Debian's zookeeper package, and run `pip install -r requirements.txt` in a virtual environment.
# The TTL is the session timeout of 10 s plus one tick of the server.
exec playdead drill --server ./server.sh --ttl 11s --leads ./is-leader.sh "$@" -- python3 kazoo_leader.py
