#!/usr/bin/env bash
# Tests that need systemd as PID 1. They use the machine's own network, so run them in a VM, as scripts/test-vm does.
#
#   DISPOSABLE=yes PLAYDEAD=BINARY tests/systemd/units.sh
DEADLINE=120
# shellcheck source=tests/kit/src/script.sh
source "$(dirname "$0")/../kit/src/script.sh"

# start UNIT COMMAND...
start() { systemd-run --quiet --collect --property DefaultDependencies=no --unit "$@"; }

has_replica() { redis-cli -p 7000 info replication | grep connected_slaves:1 >/dev/null; }

a_restarted_unit_ends_its_fault_early() {
  start primary redis-server --port 7000 --dir "$work" --repl-diskless-sync-delay 0
  start replica redis-server --port 7001 --dir "$work" --replicaof 127.0.0.1 7000
  eventually has_replica
  export -f has_replica
  # shellcheck disable=SC2016 # The inner shell expands it.
  ends 3 playdead dead-process unit:replica --require-hits --privileged -- bash -ec '
    if has_replica; then exit 1; fi
    systemctl restart replica
    until has_replica; do sleep 0.2; done
    "$PLAYDEAD" status'
  says STALE 'ended early: redis-server restarted in a new cgroup'
  systemctl stop primary replica
}

# publish PORT: starts a container that serves HTTP at this port of the host.
publish() {
  docker run --detach --security-opt apparmor=unconfined --publish "$1:80" server /busybox httpd -f >/dev/null
}

get() { curl --silent --max-time 20 --output /dev/null "$1/busybox"; }

a_fault_on_the_only_published_port_spares_later_containers() {
  export DOCKER_HOST=unix://$work/docker.sock
  start runtime containerd --address "$work/containerd.sock" --root "$work/root" --state "$work/state"
  eventually test -S "$work/containerd.sock"
  start engine dockerd --host "$DOCKER_HOST" --data-root "$work/data" --exec-root "$work/exec" --storage-driver vfs \
    --containerd "$work/containerd.sock" --exec-opt native.cgroupdriver=cgroupfs
  eventually docker info
  tar -C "$(dirname "$(command -v busybox)")" -c busybox | docker import - server >/dev/null
  publish 7379
  eventually get '[::1]:7379'
  ends 0 playdead dead-process 127.0.0.1:7379 --dry-run
  says 'also listens on [::1]:7379'
  ends 0 playdead dead-process localhost:7379
  publish 7380
  eventually get 127.0.0.1:7380
  ends 7 get 127.0.0.1:7379
  ends 7 get '[::1]:7379'
  ends 0 playdead heal
  docker ps --quiet | xargs docker rm --force >/dev/null
  systemctl stop engine runtime
}

[ "${DISPOSABLE:-}" = yes ] || { echo "this script changes the machine's network; run scripts/test-vm"; exit 2; }
[ "$(cat /proc/1/comm)" = systemd ]
[ "$(findmnt --noheadings --types cgroup,cgroup2 --output FSTYPE)" = cgroup2 ]
work=$(mktemp -d -p /dev/shm)
for test in a_restarted_unit_ends_its_fault_early a_fault_on_the_only_published_port_spares_later_containers; do
  "$test"
  echo "test $test ... ok"
done
