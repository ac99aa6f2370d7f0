#!/bin/sh
# Needs Debian's postgresql package. `scripts/election psycopg` installs it, and runs this script.
# PostgreSQL refuses to run as root. In a root shell, add `--user nobody`.
exec playdead drill --server ./server.sh --server-ready ./ready.sh --setup ./setup.sh \
  --ttl 10s --leads ./is-leader.sh "$@" -- ./start.sh
