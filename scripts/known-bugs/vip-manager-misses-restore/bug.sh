# shellcheck shell=bash disable=SC2034,SC2154
title="vip-manager misses a new leader after etcd is restored, so two nodes have its address"
link=https://etcd.io/docs/v3.6/op-guide/recovery/#revision-difference
cause="A restore sets etcd's revision back. vip-manager's watch resumes after the last revision that it saw, so it skips
  every change until etcd reaches that revision again. etcd documents this for watches in general."
fault="All members are killed, and restored from a snapshot that is 500 writes old. The leader key then moves to a second
  node, which started after the restore. The first node gets 30 s to release the address."
control="The same restore with --bump-revision and --mark-compacted, as etcd recommends."
observation="the address was on"
buggy="both nodes"
correct="the new leader"

program=etcd
client="vip-manager $(cat "$libraries/version" 2>/dev/null)"
needs=(run etcd-trixie)
run_flags=(--privileged)
server() { echo "$root/target/tools/etcd-trixie/etcd"; }
install_libraries() {
  "$root/scripts/etcd_services/install" vip-manager >"$1/version" &&
    cp "$root"/target/tools/services/bin/{vip-manager,etcdctl} "$1"
}
