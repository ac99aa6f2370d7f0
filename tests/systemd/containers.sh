#!/usr/bin/env bash
# Drills of an image with systemd's cgroup driver. They change the machine, so run them in a VM, as scripts/test-vm does.
#
#   DISPOSABLE=yes PLAYDEAD=/PATH/TO/BINARY tests/systemd/containers.sh [TEST...]
DEADLINE=120
# shellcheck source=tests/kit/src/script.sh
source "$(dirname "$0")/../kit/src/script.sh"

# start UNIT COMMAND...
start() { systemd-run --quiet --collect --property DefaultDependencies=no --unit "$@"; }

as_user() { setpriv --reuid drill --regid drill --init-groups --reset-env env "XDG_RUNTIME_DIR=/run/user/$uid" "$@"; }

set_up() {
  cd "$(mktemp -d -p /dev/shm)"
  useradd --no-log-init --home-dir "$PWD" drill
  chown drill .
  uid=$(id -u drill)
  echo 'drill ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers
  echo "127.0.0.1 $HOSTNAME" >>/etc/hosts

  # The VM boots no other units.
  printf '[Unit]\nDefaultDependencies=no\n' >no-dependencies
  for unit in dbus.{service,socket} user{,-runtime-dir}@.service systemd-logind.service; do
    install -Dm 644 no-dependencies "/run/systemd/system/$unit.d/vm.conf"
  done
  systemctl daemon-reload
  systemctl start dbus

  # The example agent is too slow for an emulated CPU. This service needs the first member only to start.
  cp "$(command -v busybox)" .
  cat >service <<'END'
get() { /busybox wget -qO /dev/null "http://$1/version" 2>/dev/null; }
until get "${ETCD_ENDPOINTS%%,*}"; do /busybox sleep 0.5; done
while /busybox sleep 0.5; do
  if get "${ETCD_ENDPOINTS%%,*}" || get "${ETCD_ENDPOINTS##*,}"; then echo ok; else echo down >&2; fi
done
END
  # A candidate takes over when the leader's heartbeat has stopped.
  cat >candidate <<'END'
cd "$PLAYDEAD_SHARED"
until /busybox wget -qO /dev/null "http://${ETCD_ENDPOINTS%%,*}/version"; do /busybox sleep 0.5; done
while /busybox sleep 0.5; do
  read -r now _ </proc/uptime
  owner= seen=0
  [ ! -e lock ] || read -r owner seen <lock
  if [ "$owner" = "$PLAYDEAD_COPY" ] || [ $((${now%.*} - seen)) -gt 8 ]; then
    echo "$PLAYDEAD_COPY ${now%.*}" >"$PLAYDEAD_COPY"
    /busybox mv "$PLAYDEAD_COPY" lock
    echo yes >"$PLAYDEAD_WORK/leads"
  else
    : >"$PLAYDEAD_WORK/leads"
  fi
done
END
  cat >client <<'END'
while sleep 0.5; do
  if ./busybox timeout 3 ./busybox wget -qO /dev/null "http://$PLAYDEAD_SERVER:8000/service"; then echo ok; else echo down >&2; fi
done
END
  echo ': >"$PLAYDEAD_WORK/leads"; exec docker run $PLAYDEAD_CONTAINER_OPTIONS "$@"' >start-candidate
  tar -cf image.tar busybox service candidate
}

# drill_image ENGINE [OPTION...]: the fault must reach both a running container and one that starts under it.
drill_image() {
  ends 3 as_user "$PLAYDEAD" drill --etcd --down 6s --timeout 2m --kinds dead-process,start-member-down "${@:2}" -- \
    "$1" run --memory 64m --security-opt apparmor=unconfined localhost/service /busybox sh /service
  grep -E '^dead-process .* ok' <<<"$said" || fail "$said"
  grep -E '^start-member-down .* FAILED' <<<"$said" || fail "$said"
  prints_nothing find /sys/fs/cgroup -name 'playdead*'
}

# The standby takes over only if the freeze and the kill reach the leader's slice.
drill_pair() {
  ends 0 as_user "$PLAYDEAD" drill --etcd --leads 'test -s "$PLAYDEAD_WORK/leads"' --ttl 9s --timeout 2m \
    --kinds leader-frozen -- sh start-candidate --security-opt apparmor=unconfined localhost/service /busybox sh /candidate
  prints_nothing find /sys/fs/cgroup -name 'playdead*'
}

# drill_server ENGINE [OPTION...]: the rounds pass only if the kill and the freeze reach the server's slice.
drill_server() {
  ends 0 as_user "$PLAYDEAD" drill --down 8s --timeout 2m --kinds dead-process,hung-process "${@:2}" \
    --server "$1 run --security-opt apparmor=unconfined localhost/service /busybox httpd -f -p 8000" -- sh client
  prints_nothing find /sys/fs/cgroup -name 'playdead*'
}

docker_runs_an_image_in_a_slice() {
  start runtime containerd --root "$PWD/containerd"
  eventually test -S /run/containerd/containerd.sock
  start engine dockerd --data-root "$PWD/docker" --storage-driver vfs --containerd /run/containerd/containerd.sock \
    --group drill --bridge none --iptables=false
  eventually docker info
  [ "$(docker info --format '{{.CgroupDriver}}')" = systemd ]
  docker import image.tar localhost/service >/dev/null
  drill_image docker
  drill_pair
  drill_server docker
  prints_nothing docker ps --all --quiet
  systemctl stop engine runtime
}

roots_podman_runs_an_image_in_a_slice() {
  printf '%s\n' '[storage]' 'driver = "vfs"' "graphroot = '$PWD/podman'" 'runroot = "/run/podman-storage"' \
    >/etc/containers/storage.conf
  [ "$(podman info --format '{{.Host.CgroupManager}}')" = systemd ]
  podman import --quiet image.tar localhost/service >/dev/null
  drill_image podman --privileged
  drill_server podman --privileged
  prints_nothing podman ps --all --quiet
}

rootless_podman_runs_an_image_in_a_slice_of_its_user() {
  systemctl start "user@$uid"
  [ "$(as_user podman info --format '{{.Host.CgroupManager}}')" = systemd ]
  as_user podman import --quiet image.tar localhost/service >/dev/null
  drill_image podman
  drill_server podman
  prints_nothing as_user podman ps --all --quiet
}

rootless_podman_with_cgroupfs_runs_an_image_beside_systemd() {
  systemctl start "user@$uid"
  printf '%s\n' '[engine]' 'cgroup_manager = "cgroupfs"' |
    as_user sh -c 'mkdir -p .config/containers && cat >.config/containers/containers.conf'
  [ "$(as_user podman info --format '{{.Host.CgroupManager}}')" = cgroupfs ]
  as_user podman import --quiet image.tar localhost/service >/dev/null
  drill_image podman
  drill_server podman
  prints_nothing as_user podman ps --all --quiet
}

[ "${DISPOSABLE:-}" = yes ] || { echo "this script changes the machine; run scripts/test-vm"; exit 2; }
[ "$(cat /proc/1/comm)" = systemd ]
set_up
tests=(
  docker_runs_an_image_in_a_slice
  roots_podman_runs_an_image_in_a_slice
  rootless_podman_runs_an_image_in_a_slice_of_its_user
  rootless_podman_with_cgroupfs_runs_an_image_beside_systemd
)
[ $# = 0 ] || tests=("$@")
for test in "${tests[@]}"; do
  "$test"
  echo "test $test ... ok"
done
