#!/bin/sh -e
# Patroni with one PostgreSQL server, which is the primary while it holds the leader key.
cd "$PLAYDEAD_WORK"
timeouts='ttl: 30, loop_wait: 10, retry_timeout: 10'
[ -z "$FIXED" ] || timeouts='ttl: 30, loop_wait: 5, retry_timeout: 5'
cat >patroni.yml <<END
scope: test
name: pg1
etcd3: {hosts: "$ETCD_ENDPOINTS"}
restapi: {listen: "127.0.0.1:8008", connect_address: "10.77.0.10:8008"}
bootstrap: {dcs: {$timeouts}, initdb: [no-sync]}
postgresql: {listen: "127.0.0.1:5432", connect_address: "10.77.0.10:5432", data_dir: $PWD/data, pgpass: $PWD/pgpass,
  bin_dir: $(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1), parameters: {unix_socket_directories: ""},
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}}
END
exec patroni patroni.yml
