#!/bin/sh
# node.sh NAME ADDRESS: runs Patroni and PostgreSQL with the default timeouts. The first node to start is the primary.
# Run it in new mount and IPC namespaces. The latter frees the System V shared memory of a killed server.
set -eu
chmod o+x "$PLAYDEAD_WORK"
install -d -o postgres "$PLAYDEAD_WORK/$1" "$PLAYDEAD_WORK/$1/libraries"
cd "$PLAYDEAD_WORK/$1"
mount --bind "$LIBRARIES" libraries
postgres=$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | sort --version-sort | tail -n 1)

# Each member's name has an IPv4 and an IPv6 address. Listing both twice stands in for a name with four addresses.
if [ "$ROLE" != control ]; then
  sed '/ etcd/p' /etc/hosts >hosts
  mount --bind hosts /etc/hosts
fi

cat >patroni.yml <<END
scope: bug
name: $1
restapi: {listen: "0.0.0.0:8008", connect_address: "$2:8008"}
etcd3: {hosts: "etcd1:2379,etcd2:2379,etcd3:2379"}
bootstrap: {dcs: {ttl: 30, loop_wait: 10, retry_timeout: 10}, initdb: [no-sync, {locale: C}]}
postgresql:
  listen: 0.0.0.0:5432
  connect_address: $2:5432
  bin_dir: ${postgres%/*}
  data_dir: $PWD/data
  pgpass: $PWD/pgpass
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  pg_hba: [host all all all trust, host replication all all trust]
  basebackup: {checkpoint: fast}
  # With mmap, a killed server leaves no files in /dev/shm.
  parameters: {unix_socket_directories: "", shared_buffers: 16MB, dynamic_shared_memory_type: mmap}
END
exec setpriv --reuid postgres --regid postgres --clear-groups --reset-env \
  env PYTHONPATH="$PWD/libraries" /usr/bin/python3 -m patroni patroni.yml
