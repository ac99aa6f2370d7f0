# shellcheck shell=bash disable=SC2034,SC2154
title="etcdctl lock keeps running its command after the lock has expired"
cause="etcdctl waits for the command to exit, and does not watch the lock's lease meanwhile. etcd gives the expired lock to
  the next machine, which starts the command too."
fault="All members look like dead hosts to the machine that holds the lock. Once a second machine has started the job, the
  first gets 15 s to stop it."
control="The same fault, but etcdctl runs without a command, and a script stops the job when etcdctl exits."
observation="the job ran on"
buggy="2 machines"
correct="1 machine"

program=etcd
client=etcdctl
needs=(run etcd-trixie)
server() { echo "$root/target/tools/etcd-trixie/etcd"; }
install_libraries() { cp "$root/target/tools/etcd-trixie/etcdctl" "$1"; }
