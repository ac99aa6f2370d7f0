#!/usr/bin/env bash
# Kubernetes pods, as containerd and CRI-O run them: each container with the annotations of its pod.

test_a_pod_is_a_place_by_its_name() {
  mkdir -p /run/image/bin /run/image/etc
  install /bin/sleep /run/image/bin/
  ldd /bin/sleep | grep -o '/[^ ]*' | while read -r library; do install -D "$library" "/run/image$library"; done
  echo '10.0.0.2 db1' >/run/image/etc/hosts
  ends 1 playdead status --pod web
  says "no pods are running on this host"
  ends 2 playdead status --pod a/b/c
  says "expected NAMESPACE/NAME"
  printf 'version = 2\nroot = "/run/root"\nstate = "/run/containerd"\n' >/run/config.toml
  # This plugin creates /opt/containerd on the host.
  echo 'disabled_plugins = ["io.containerd.internal.v1.opt"]' >>/run/config.toml
  daemon /run/containerd.log containerd --config /run/config.toml
  eventually ctr version
  # Their control groups are the one thing that is not of this machine's own.
  # shellcheck disable=SC2046 # One argument per word.
  delete_all() { ctr --namespace "$1" task delete --force $(ctr --namespace "$1" task list --quiet) >/dev/null || true; }
  trap 'delete_all k8s.io; delete_all cri-o' EXIT

  # pod NAMESPACE NAME TYPE [OPTIONS]
  pod() {
    local cri=io.kubernetes.cri namespace=$1 name=$2 type=$3
    shift 3
    ctr --namespace k8s.io run --detach --rootfs --cgroup "" --annotation $cri.sandbox-namespace=$namespace \
      --annotation $cri.sandbox-name=$name --annotation $cri.container-type=$type "$@" \
      /run/image $namespace-$name-$type /bin/sleep infinity
  }
  pod kube-system web sandbox
  pod default web sandbox
  pod default db sandbox
  pod kube-system etcd-cp1 sandbox --net-host

  ends 0 playdead dead-host db1 127.0.0.9 --pod default/db
  says "10.0.0.2" "pod default/db"
  ends 0 playdead probe 127.0.0.9:80 --only connect --timeout 300ms --expect dead-host --pod db
  ends 0 playdead probe 127.0.0.9:80 --only connect --timeout 300ms --expect dead-process --pod default/web
  printf 'nodes.db.pod = "db"\nnodes.web.pod = "default/web"\n' >/run/nodes.toml
  ends 0 playdead status --nodes /run/nodes.toml
  says "pod db"
  ends 0 playdead status
  says "pod default/db"
  playdead status --json | jq -e '.faults[0] | .pod == "default/db" and (.place | startswith("pid "))'
  ends 0 playdead heal --no-require-hits
  says "still active in pod default/db" "--pod default/db"
  ends 0 playdead heal --no-require-hits --nodes /run/nodes.toml
  ends 0 playdead status --pod db
  says "nothing is active"

  # CRI-O has other names for the same, and the whole path of the root directory.
  ctr --namespace cri-o run --detach --rootfs --cgroup "" --annotation io.kubernetes.pod.namespace=default \
    --annotation io.kubernetes.pod.name=api --annotation io.kubernetes.cri-o.ContainerType=container \
    /run/image api /bin/sleep infinity
  mkdir -p /run/containers/storage/overlay-containers/api/userdata
  cd /run/containerd/io.containerd.runtime.v2.task/cri-o/api
  grep -q '"path":"/run/image"' config.json
  cp config.json /run/containers/storage/overlay-containers/api/userdata/
  cp init.pid /run/containers/storage/overlay-containers/api/userdata/pidfile
  ends 0 playdead status --pod default/api
  says "nothing is active"

  # Distributions that bundle containerd keep its state elsewhere. The bind mount moves one container there.
  install "$PLAYDEAD" /run/playdead
  original=$PLAYDEAD PLAYDEAD=/run/playdead
  mount -t tmpfs tmpfs /var
  for state in /run/k3s /run/k0s /var/snap/microk8s/common/run; do
    tasks=containerd/io.containerd.runtime.v2.task
    mkdir -p $state/$tasks/k8s.io/web
    mount --bind /run/$tasks/k8s.io/default-web-sandbox $state/$tasks/k8s.io/web
    mount -t tmpfs tmpfs /run/$tasks/k8s.io
    ends 1 playdead status --pod default/db
    ends 0 playdead dead-host 127.0.0.9 --pod default/web
    umount /run/$tasks/k8s.io $state/$tasks/k8s.io/web
    ends 0 playdead probe 127.0.0.9:80 --only connect --timeout 300ms --expect dead-host --pod default/web
    ends 0 playdead heal --no-require-hits --pod default/web
  done
  umount /var
  PLAYDEAD=$original

  # In a pod that has the machine's processes, but none of its files.
  ends 0 unshare --mount bash -c 'mount -t tmpfs tmpfs /run && "$PLAYDEAD" status --pod default/db'

  ends 1 playdead status --pod web
  says "is ambiguous" "default/web, kube-system/web"
  ends 1 playdead status --pod other
  says "default/api, default/db, default/web, kube-system/etcd-cp1, kube-system/web"
  ends 2 playdead dead-host 10.0.0.9 --pod etcd-cp1
  says "uses the host network" "--allow-host-network"

  # A deleted pod is a row, and its successor is found. The check succeeds only in a namespace with the device "ready".
  echo 'nodes.db = { pod = "default/db", check.command = "ip link show ready" }' >/run/nodes.toml
  playdead quorum -v --nodes /run/nodes.toml --wait 60s 2>/run/waiting.log &
  waiting=$!
  eventually grep -q "db: live " /run/waiting.log
  ctr --namespace k8s.io task delete --force default-db-sandbox
  ctr --namespace k8s.io container delete default-db-sandbox
  ends 3 playdead quorum --nodes /run/nodes.toml --wait 1ms
  says "no: not running"
  eventually grep -q "not running" /run/waiting.log
  ip netns add successor
  ip -n successor link add ready type bridge
  pod default db sandbox --with-ns network:/run/netns/successor
  wait $waiting
}
