#!/bin/sh -e
# drill runs this script again after each kill, with the same $PLAYDEAD_WORK.
cd "$PLAYDEAD_WORK"
PATH=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1):$PATH
if [ ! -d data ]; then
  initdb --no-sync --locale C --encoding UTF8 --auth trust --username postgres data
  echo 'host all all samenet trust' >>data/pg_hba.conf
fi
# A killed server leaves this file, which can keep the next one from starting.
rm -f data/postmaster.pid
# With mmap, a killed server leaves no files in /dev/shm.
exec postgres -D data -c listen_addresses='*' -c unix_socket_directories= -c fsync=off \
  -c dynamic_shared_memory_type=mmap
