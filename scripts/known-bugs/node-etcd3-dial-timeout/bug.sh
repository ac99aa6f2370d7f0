# shellcheck shell=bash disable=SC2034
title="Node's etcd3 ignores its dialTimeout option"
link=https://github.com/microsoft/etcd3/issues/137
cause="The library documents dialTimeout as the limit for connecting, but never reads the option. A first request waits
  for as long as the kernel keeps trying to connect."
fault="The only member that the client knows looks like a dead host. The client sets dialTimeout to 1 s, and its first
  request gets 15 s to fail."
control="The same fault, but the client sets a deadline of 1 s in defaultCallOptions."
observation="the request"
buggy="was still waiting"
correct="failed with GRPCDeadlineExceededError"

program=etcd
etcd3_version=1.1.2
client="Node's etcd3 $etcd3_version"
needs=(run node)
install_libraries() {
  npm install --prefix "$1" --loglevel=error --ignore-scripts --no-audit --no-fund --no-package-lock \
    "etcd3@$etcd3_version" @grpc/grpc-js@1.14.7 @grpc/proto-loader@0.7.15 cockatiel@3.2.1
}
control_edit='s/ dialTimeout"$/ deadline"/'
