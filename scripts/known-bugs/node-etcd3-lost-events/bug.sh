# shellcheck shell=bash disable=SC2034
title="A watcher of Node's etcd3 silently loses events when it is disconnected twice"
cause="When etcd confirms a resumed watch, the library moves its start revision past the server's current one, before
  the missed events have arrived. After a second disconnect at that moment, the watch resumes after those events. The
  cause was found by reading the library."
fault="The watcher's member looks dead to it for 100 ms of every 200 ms, until the watcher has reconnected 8 times.
  Another client keeps writing through another member."
control="etcdctl watches under the same fault, and reconnects as often."
observation="the watcher missed"
buggy="[1-9][0-9]* of [1-9][0-9]* acknowledged writes"
correct="0 of [1-9][0-9]* acknowledged writes"

program=etcd
etcd3_version=1.1.2
client="Node's etcd3 $etcd3_version"
control_client=etcdctl
attempts=10
needs=(run deb:curl node)
# cockatiel decides when the watcher reconnects.
install_libraries() {
  npm install --prefix "$1" --loglevel=error --ignore-scripts --no-audit --no-fund --no-package-lock \
    "etcd3@$etcd3_version" @grpc/grpc-js@1.14.7 @grpc/proto-loader@0.7.15 cockatiel@3.2.1
}
