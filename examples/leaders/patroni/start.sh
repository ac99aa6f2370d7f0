#!/bin/sh -e
# One node of a Patroni cluster. With pg_rewind, a former primary can become a replica.
cd "$PLAYDEAD_WORK"
# Patroni's defaults are 'ttl: 30, loop_wait: 10, retry_timeout: 10'.
timeouts=${TIMEOUTS:-'ttl: 20, loop_wait: 5, retry_timeout: 5'}
cat >patroni.yml <<END
scope: test
name: $PLAYDEAD_COPY
etcd3: {hosts: "$ETCD_ENDPOINTS"}
restapi: {listen: "0.0.0.0:8008", connect_address: "$PLAYDEAD_ADDRESS:8008"}
bootstrap: {dcs: {$timeouts, postgresql: {use_pg_rewind: true}}, initdb: [no-sync, data-checksums, {locale: C}]}
postgresql:
  listen: 0.0.0.0:5432
  connect_address: $PLAYDEAD_ADDRESS:5432
  bin_dir: $(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)
  data_dir: $PWD/data
  pgpass: $PWD/pgpass
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  pg_hba: [host all all all trust, host replication all all trust]
  basebackup: {checkpoint: fast}
  # With mmap, a killed server leaves no files in /dev/shm.
  parameters: {unix_socket_directories: "", fsync: "off", wal_keep_size: 128MB, dynamic_shared_memory_type: mmap}
END
exec patroni patroni.yml
