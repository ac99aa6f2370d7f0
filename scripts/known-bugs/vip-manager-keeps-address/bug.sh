# shellcheck shell=bash disable=SC2034,SC2154
title="vip-manager keeps its address after it has lost etcd, so two nodes have it"
link=https://github.com/cybertec-postgresql/vip-manager/issues/354
cause="vip-manager releases the address only when its watch delivers another leader or ends. etcd's Go client retries a
  broken watch without reporting an error, so a node that is cut off never learns that it has lost etcd."
fault="All members look like dead hosts to the node that has the address. The leader key then moves to a second node, and
  the first gets 30 s to release the address."
control="Only the member that serves the node's watch looks dead."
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
    cp "$root/target/tools/services/bin/vip-manager" "$1"
}
control_edit='s/^fault = "dead-host etcd1,etcd2,etcd3 /fault = "dead-host {{victim}} /'
