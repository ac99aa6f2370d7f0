#!/bin/sh
# node.sh NAME: runs Patroni and PostgreSQL. The first node to start becomes the primary.
set -eu
chmod o+x "$PLAYDEAD_WORK"
install -d -o postgres "$PLAYDEAD_WORK/$1"
cd "$PLAYDEAD_WORK/$1"
postgres=$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | sort --version-sort | tail -n 1)
synchronous=true
[ "$ROLE" = control ] || synchronous=false

(umask 022 && cat >patroni.yml) <<END
scope: bug
name: $1
restapi: {listen: "0.0.0.0:8008", connect_address: "$1:8008"}
etcd3: {hosts: "store:2379"}
watchdog: {mode: "off"}
bootstrap:
  # The minimum ttl is 20, and loop_wait + 2 * retry_timeout must not exceed it.
  dcs: {ttl: 20, loop_wait: 1, retry_timeout: 9, synchronous_mode: $synchronous}
  initdb: [no-sync, {locale: C}]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: $1:5432
  bin_dir: ${postgres%/*}
  data_dir: $PWD/data
  pgpass: $PWD/pgpass
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  pg_hba: [host all all all trust, host replication all all trust]
  basebackup: {checkpoint: fast}
  # With mmap, a killed server leaves no files in /dev/shm.
  parameters: {unix_socket_directories: "", shared_buffers: 16MB, dynamic_shared_memory_type: mmap}
END
# The IPC namespace frees the System V shared memory of a killed server.
exec unshare --ipc setpriv --reuid postgres --regid postgres --clear-groups --reset-env "$SERVER" patroni.yml
