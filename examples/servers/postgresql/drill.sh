#!/bin/sh
# PostgreSQL refuses to run as root. In a root shell, add `--user nobody`.
exec playdead drill --server ./server.sh --server-ready 'pg_isready -h 127.0.0.1' \
  --setup 'psql -h server -U postgres -c "CREATE TABLE jobs (copy text, done_at timestamptz)"' \
  --ttl 10s --leads ./is-leader.sh "$@" -- env FIXED="$FIXED" python3 psycopg_leader.py
