# shellcheck shell=bash disable=SC2034,SC2154
title="Rust's etcd-client keeps sending requests to a dead member"
link=https://github.com/etcdv3/etcd-client/issues/39
cause="The library balances requests over all endpoints with tonic, which does not take an endpoint out of use when it
  cannot connect. Each request that is sent there fails."
fault="One of the client's three members looks like a dead process. After the client has had 20 more results, its next
  40 writes are counted."
control="Go's clientv3 writes under the same fault."
observation="the client reported"
buggy="[1-9][0-9]* errors in 40 writes"
correct="0 errors in 40 writes"

program=etcd
client="Rust's etcd-client 0.21.1"
control_client="Go's clientv3"
needs=(run)
# The clients are the examples in examples/etcd, whose Cargo.lock pins the version above.
install_libraries() {
  "$root/scripts/etcd_clients/install" etcd-client &&
    "$root/scripts/etcd_clients/install" clientv3 &&
    cp "$root/target/etcd-clients/etcd-client/build/debug/examples/etcd-example" "$1/bug" &&
    cp "$root/target/etcd-clients/clientv3/client" "$1/control"
}
