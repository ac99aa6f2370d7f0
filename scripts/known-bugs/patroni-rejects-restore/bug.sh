# shellcheck shell=bash disable=SC2034,SC2154
title="Patroni rejects an etcd cluster that was restored from a snapshot, and PostgreSQL stays read-only"
cause="Patroni treats a member as stale if its Raft term is below the highest term seen for that cluster ID. A restore
  with the original flags keeps the ID but resets the term, so Patroni rejects every member and demotes the primary."
fault="After five leader changes, all members are killed, and restored with --bump-revision and --mark-compacted. The last
  step queries PostgreSQL 60 s later, which is twice the TTL of the leader key."
control="The same restore with a new --initial-cluster-token, which changes the cluster ID."
observation="PostgreSQL was"
buggy="read-only"
correct="the primary"

program=etcd
client="Patroni $(cat "$libraries/version" 2>/dev/null)"
needs=(run etcd-trixie)
# PostgreSQL refuses to run as root, so node.sh switches users.
run_flags=(--privileged)
server() { echo "$root/target/tools/etcd-trixie/etcd"; }
install_libraries() {
  "$root/scripts/etcd_services/install" patroni >"$1/version" &&
    cp -R "$root"/target/tools/services/{patroni/.,bin/etcdctl} "$1"
}
