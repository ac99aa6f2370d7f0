#!/bin/sh
exec env PATH="$PATH:../../etcd/etcd-client/target/debug/examples" etcd-client-leader
