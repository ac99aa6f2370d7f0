#!/usr/bin/env bash
# Drills of containers whose cleanup cannot run: Docker hangs, or the drill is killed.

source "$TESTS/services/rig/agent_image.sh"

with_etcd=(--etcd --jobs 1 --timeout 5m --request 'sleep 300' -- docker run localhost/etcd sleep infinity)
server='docker run localhost/etcd etcd --data-dir /tmp/data'
server+=' --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://server:2379'
with_server=(--server "$server" --jobs 1 --timeout 5m --request 'sleep 300' -- sh -c 'touch started; exec sleep 300')
caller=(as_user)
cgroups=$(findmnt -fnt cgroup2 -o TARGET)

latest_service() { docker ps --latest --filter status=running --format '{{.Label "playdead.service"}}'; }
has_new_service() { latest_service | grep . | grep -vxF "${group:-none}"; }

# start_drill ARGUMENT...: returns once its container runs. Sets $drill to the caller's process, $root to the one that sudo
# runs, and $group to the name of its image and cgroup.
start_drill() {
  "${caller[@]}" "$PLAYDEAD" drill "$@" >drill.log 2>&1 &
  drill=$!
  eventually has_new_service
  group=$(latest_service)
  # The name ends with the drill's PID and start time.
  root=$(grep -oP 'p\K\d+(?=t\d+$)' <<<"$group")
}

# The guards die first, so that they cannot react. Stopping the drill beforehand would also stop sudo.
kill_with_guards() {
  local guards
  mapfile -t guards < <(pgrep -P "$root" -f ' guard$')
  kill -KILL "${guards[@]}" "$root"
  not wait "$drill"
}

has_no_cgroup() {
  local scope=${1%_*}
  prints_nothing find /sys/fs/cgroup -ignore_readdir_race -name "$1" -o -name "${scope//_/-}"
}

next_drill() { ends 1 playdead drill --etcd --request false -- "$@"; }

# interrupt_twice ARGUMENT...: a call to the stopped daemon would time out after 45 s.
interrupt_twice() {
  local start code=0
  start_drill "$@"
  kill -STOP "$(cat /run/docker.pid)"
  kill -INT "$drill"
  eventually grep 'press Ctrl-C again' drill.log
  start=$SECONDS
  kill -INT "$drill"
  wait "$drill" || code=$?
  ((SECONDS - start < 30))
  [ $code = 1 ]
  grep 'interrupted by a second signal' drill.log
  grep "may remain: the containers with the label playdead.drill=$group" drill.log

  kill -CONT "$(cat /run/docker.pid)"
  eventually is_clean docker
  has_no_cgroup "$group"
}

# tier: extra
test_a_second_signal_ends_a_drill_that_waits_for_docker() {
  interrupt_twice "${with_etcd[@]}"
  interrupt_twice "${with_server[@]}"
}

# tier: extra
test_the_next_drill_removes_what_a_killed_drill_has_left_and_nothing_else() {
  docker tag localhost/etcd playdead_scope_mine
  start_drill "${with_etcd[@]}"
  local running_drill=$drill running_group=$group

  start_drill "${with_server[@]}"
  eventually test -e started
  kill_with_guards
  # As in the rounds that freeze a server or a leader.
  echo 1 >"$cgroups/$group/cgroup.freeze"
  next_drill false
  says "removed the cgroup $group" "removed $group from docker"
  has_no_cgroup "$group"
  [ "$(docker ps --all --format '{{.Label "playdead.drill"}} {{.State}}' | uniq -c | xargs)" = "2 $running_group running" ]
  docker image inspect "$running_group" >/dev/null
  docker rmi playdead_scope_mine

  kill -INT "$running_drill"
  not wait "$running_drill"
  is_clean docker
}

# tier: extra
test_a_plain_drill_removes_the_cgroups_of_a_killed_drill_although_docker_hangs() {
  start_drill "${with_etcd[@]}"
  kill_with_guards
  echo 1 >"$cgroups/$group/cgroup.freeze"
  # In another PID namespace, nothing shows that the drill has exited.
  ends 1 unshare --pid --fork --mount-proc "$PLAYDEAD" drill --etcd --etcd-binary /missing --request true -- \
    docker run localhost/etcd
  [[ $said != *"$group"* ]] || fail "$said"
  test -d "$cgroups/$group"

  kill -STOP "$(cat /run/docker.pid)"
  next_drill sh -c 'exit 77'
  says 'images of a killed drill may remain' 'exited with code 77'
  has_no_cgroup "$group"

  # Only the image is left.
  kill -CONT "$(cat /run/docker.pid)"
  ends 1 playdead drill --server 'docker run localhost/missing' -- true
  says "removed $group from docker"
  is_clean docker
}

test_the_guard_reaches_docker_through_a_group_of_the_callers_process() {
  chown root:4343 /run/docker.sock
  caller=(setpriv --reuid user --regid user --groups 4343 env HOME=/var/local/user)
  start_drill "${with_etcd[@]}"
  kill -KILL "$root"
  not wait "$drill"
  eventually is_clean docker
  has_no_cgroup "$group"
}
