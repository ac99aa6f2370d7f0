# shellcheck shell=bash disable=SC2034,SC2154
title="A Patroni primary that has lost etcd takes writes after its replica is promoted"
cause="Patroni divides retry_timeout among the members, but waits that long for each address of a member's name. It
  then asks each member for the member list, and waits again. With four addresses for each name, it demotes the
  primary only after the leader key has expired. No watchdog is configured."
fault="All members look like dead hosts to the primary, which also cannot reach its replica. A client on each node keeps
  inserting rows. The timeouts are Patroni's defaults."
control="The same fault, but each member's name has only two addresses."
observation="the old primary's last commit came"
buggy="[0-9.]+ s after the new primary's first"
correct="[0-9.]+ s before the new primary's first"

program=etcd
client="Patroni $(cat "$libraries/version" 2>/dev/null)"
needs=(run etcd-trixie)
# PostgreSQL refuses to run as root, so node.sh switches users.
run_flags=(--privileged)
server() { echo "$root/target/tools/etcd-trixie/etcd"; }
install_libraries() {
  "$root/scripts/etcd_services/install" patroni >"$1/version" &&
    cp -R "$root/target/tools/services/patroni/." "$1"
}
