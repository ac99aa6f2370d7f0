#!/usr/bin/env bash
# Tests that need systemd as PID 1. They use the machine's own network, so run them in a VM, as scripts/test-vm does.
#
#   DISPOSABLE=yes PLAYDEAD=/PATH/TO/BINARY tests/systemd/units.sh [TEST...]
DEADLINE=120
# shellcheck source=tests/kit/src/script.sh
source "$(dirname "$0")/../kit/src/script.sh"
# shellcheck source=tests/kit/src/hold.sh
source "$(dirname "$0")/../kit/src/hold.sh"
etcd_nodes=$(realpath "$(dirname "$0")/etcd.toml")

# start UNIT COMMAND...
start() { systemd-run --quiet --collect --property DefaultDependencies=no --unit "$@"; }

REPLICA='redis-server --save "" --replicaof 127.0.0.1 7000 --repl-diskless-load swapdb --port'

start_primary() { start primary redis-server --port 7000 --dir "$work" --save '' --repl-diskless-sync-delay 0; }

# replicas_are PORTS: the primary has a connection from exactly these replicas.
replicas_are() {
  local info ports
  info=$(redis-cli -p 7000 info replication) || return
  ports=$(sed -n 's/^slave.*,port=\([0-9]*\),.*/\1/p' <<<"$info" | sort | xargs)
  [[ $info = *role:master* && $ports = "$1" ]] && return
  echo "the primary reports: $info"
  return 1
}

answers() { [ "$(timeout "$DEADLINE" redis-cli -p "$1" ping)" = PONG ]; }

refuses() {
  ends 1 timeout "$DEADLINE" redis-cli -p "$1" ping
  says 'Connection refused'
}

pid_of() { redis-cli -p "$1" info server | sed -n 's/^process_id:\([0-9]*\).*/\1/p'; }
cgroup_of() { sed -n 's/^0:://p' "/proc/$1/cgroup"; }

# replicas_stay PORTS: a replica that has lost its connection tries to reconnect once per second.
replicas_stay() {
  sleep 3
  replicas_are "$1"
}

a_dead_unit_loses_its_port_and_its_outgoing_connections() {
  start_primary
  start replica redis-server --port 7001 --dir "$work"
  eventually answers 7001
  eventually answers 7000
  ends 3 playdead dead-process unit:replica --require-hits --privileged -- redis-cli -p 7000 ping
  says PONG 'nothing was tested'

  redis-cli -p 7001 replicaof 127.0.0.1 7000 >/dev/null
  eventually replicas_are 7001
  local pid
  pid=$(pid_of 7001)
  hold dead-process unit:replica --privileged
  refuses 7001
  eventually replicas_are ''
  replicas_stay ''
  [ "$(cgroup_of "$pid")" = /system.slice/replica.service ]
  release 0
  answers 7001
  eventually replicas_are 7001
  systemctl stop primary replica
}

a_restarted_unit_ends_its_fault_early() {
  start_primary
  start replica sh -c "exec $REPLICA 7001"
  eventually replicas_are 7001
  hold dead-process unit:replica --privileged
  eventually replicas_are ''
  systemctl restart replica
  eventually replicas_are 7001
  ends 0 playdead status
  says STALE
  release 3
  says 'ended early: redis-server restarted in a new cgroup'
  systemctl stop primary replica
}

a_server_that_shares_its_unit_is_moved_until_the_heal() {
  local shared=/system.slice/pair.service server bystander
  start_primary
  start pair sh -c "$REPLICA 7001 & $REPLICA 7002 & wait"
  eventually replicas_are '7001 7002'
  server=$(pid_of 7001)
  bystander=$(pid_of 7002)
  [ "$(cgroup_of "$server")" = $shared ]
  [ "$(cgroup_of "$bystander")" = $shared ]

  hold dead-process 127.0.0.1:7001 --privileged
  refuses 7001
  answers 7002
  eventually replicas_are 7002
  # Both replicas now dial the same port as the same user, so only their cgroups tell them apart.
  systemctl daemon-reload
  ends 0 redis-cli -p 7000 client kill type replica
  [ "$said" = 1 ]
  eventually replicas_are 7002
  replicas_stay 7002
  [[ $(cgroup_of "$server") = $shared/playdead-* ]]
  [ "$(cgroup_of "$bystander")" = $shared ]
  release 0

  [ "$(cgroup_of "$server")" = $shared ]
  prints_nothing find "/sys/fs/cgroup$shared" -mindepth 1 -type d
  answers 7001
  eventually replicas_are '7001 7002'
  systemctl stop primary pair
}

# publish PORT: starts a container that serves HTTP at this port of the host.
publish() {
  docker run --detach --security-opt apparmor=unconfined --publish "$1:80" server /busybox httpd -f >/dev/null
}

get() { curl --silent --max-time "$DEADLINE" --output /dev/null "$1/busybox"; }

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
  ends 0 playdead dead-process 127.0.0.1:7379
  publish 7380
  eventually get 127.0.0.1:7380
  ends 7 get 127.0.0.1:7379
  ends 7 get '[::1]:7379'
  ends 0 playdead heal --no-require-hits
  docker ps --quiet | xargs docker rm --force >/dev/null
  systemctl stop engine runtime
}

# scenario NODES STEP...: each step is the inside of a TOML table.
scenario() {
  { echo "steps = ["; printf '{ %s },\n' "${@:2}"; echo "]"; cat "$1"; } >scenario.toml
  playdead run scenario.toml --privileged
}

a_kill_of_debians_etcd_counts_only_if_systemd_does_not_undo_it() {
  local up='wait = { quorum = "all", within = "2m" }'
  local outage=("$up" 'kill = "etcd1"' 'sleep = "5s"' 'start = "etcd1"' "$up")
  # The VM boots no other units, and the machine's own etcd data must not matter.
  mkdir -p /run/systemd/system/etcd.service.d
  printf '%s\n' '[Unit]' DefaultDependencies=no '[Service]' RuntimeDirectory=etcd RuntimeDirectoryPreserve=yes \
    Environment=ETCD_DATA_DIR=/run/etcd/data >/run/systemd/system/etcd.service.d/vm.conf
  systemctl daemon-reload
  systemctl start etcd

  sed /Restart=no/d "$etcd_nodes" >naive.toml
  ends 3 scenario naive.toml "${outage[@]}"
  says "etcd1 did not stay down after the kill in step 2"
  ends 0 scenario naive.toml 'kill = "etcd1"' "$up"

  ends 0 scenario "$etcd_nodes" "${outage[@]}" 'pause = "etcd1", for = "2s"' "$up" 'stop = "etcd1", for = "1s"' "$up" \
    'restart = { nodes = "all", ready = "quorum", within = "2m" }'
  [[ $said != *"cannot confirm"* ]]
  [ "$(systemctl show --value --property Restart etcd)" = on-abnormal ]
  systemctl stop etcd
}

[ "${DISPOSABLE:-}" = yes ] || { echo "this script changes the machine's network; run scripts/test-vm"; exit 2; }
[ "$(cat /proc/1/comm)" = systemd ]
[ "$(findmnt --noheadings --types cgroup,cgroup2 --output FSTYPE)" = cgroup2 ]
work=$(mktemp -d -p /dev/shm)
cd "$work"
tests=(
  a_dead_unit_loses_its_port_and_its_outgoing_connections
  a_restarted_unit_ends_its_fault_early
  a_server_that_shares_its_unit_is_moved_until_the_heal
  a_fault_on_the_only_published_port_spares_later_containers
  a_kill_of_debians_etcd_counts_only_if_systemd_does_not_undo_it
)
[ $# = 0 ] || tests=("$@")
for test in "${tests[@]}"; do
  "$test"
  echo "test $test ... ok"
done
