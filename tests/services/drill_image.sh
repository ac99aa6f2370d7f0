#!/usr/bin/env bash
# `playdead drill --etcd` on a service that is an image. tests/systemd/containers.sh covers systemd's cgroup driver.

source "$TESTS/services/rig/agent_image.sh"

brief=(--etcd --down 8s --recover-within 15s --every 500ms --request ./works.sh)

test_docker_runs_an_image_with_tls_a_login_and_host_names() {
  import_agent docker
  cat >setup.sh <<'END'
docker run $PLAYDEAD_CONTAINER_OPTIONS --entrypoint python3 localhost/agent -c 'import os, socket
print(socket.gethostbyname(socket.gethostname()), file=open(os.environ["PLAYDEAD_WORK"] + "/address", "w"))'
cp "$PLAYDEAD_WORK/address" .
END
  drill 0 "${brief[@]}" --etcd-tls --etcd-auth --etcd-host-names --kinds start-alone --setup 'sh setup.sh' -- \
    docker run --name app -e ETCD_ENDPOINTS localhost/agent
  results_are start-alone:passed
  [ "$(cat address)" = 10.77.0.10 ]
  is_clean docker
}

test_a_start_defect_fails_under_rootless_podman() {
  import_agent as_user podman
  drill 3 "${brief[@]}" --kinds start-member-down -- podman run --name app localhost/agent --defect waits-for-first-member
  results_are start-member-down:failed
  is_clean as_user podman
}

test_an_image_may_use_low_ports_and_ping() {
  import_agent docker
  import_agent as_user podman
  code='import socket, sys
socket.create_server(("", 80))
socket.socket(socket.AF_INET, socket.SOCK_DGRAM, socket.IPPROTO_ICMP)
sys.exit("both are allowed")'
  for engine in docker podman; do
    ends 1 playdead drill "${brief[@]}" -- $engine run --entrypoint python3 localhost/agent -c "$code"
    says 'exited with code 1: both are allowed'
  done
  [ "$(sysctl -n net.ipv4.ip_unprivileged_port_start)" = 1024 ]
}

# drill_pair ENGINE [OPTION...]: the standby can take over only if the freeze and the kill reach the container.
drill_pair() {
  drill 0 --etcd --leads ./is-leader.sh --kinds leader-frozen "${@:2}" -- "$1" run localhost/agent --ttl 5
  holds '.rounds[0] | .code == "ok" and .takeover_ms > 3000 and .takeover_after_kill_ms > 3000'
}

test_two_containers_elect_a_leader() {
  import_agent docker
  cat >setup.sh <<'END'
docker run $PLAYDEAD_CONTAINER_OPTIONS --entrypoint python3 localhost/agent -c 'import os
os.chdir(os.environ["PLAYDEAD_WORK"])
os.umask(0o077)
os.mkdir("private")
open("private/key", "w").write("secret")
open("file", "w")
os.symlink("/etc/shadow", "link")'
END
  ready='cd "$PLAYDEAD_WORK" && [ "$(sudo stat -c %u:%a private private/key file | xargs)" = "999:700 999:600 999:600" ] &&
    [ "$(sudo cat private/key)" = secret ] && [ -L link ]'
  drill_pair docker --etcd-tls --etcd-host-names --setup 'sh setup.sh' --ready "$ready"
  is_clean docker
}

# tier: extra
test_two_containers_of_podman_elect_a_leader() {
  import_agent as_user podman
  drill_pair podman
  is_clean as_user podman

  import_agent podman
  drill_pair podman --privileged
  is_clean podman
}

# tier: extra
test_rootless_podman_is_stopped_even_without_drills_options() {
  import_agent as_user podman
  drill 3 "${brief[@]}" --kinds dead-process,start-member-down -- \
    sh -c '/usr/bin/podman run --rm --name app --network host -e ETCD_ENDPOINTS localhost/agent --defect waits-for-first-member'
  results_are 'dead-process:passed start-member-down:failed'
  is_clean as_user podman
}

# tier: extra
test_a_script_runs_roots_podman_in_two_jobs() {
  import_agent podman
  playdead() { "$PLAYDEAD" "$@"; }
  echo 'podman run $PLAYDEAD_CONTAINER_OPTIONS localhost/agent --ttl 3 --defect exits-when-alone' >start.sh
  drill 3 "${brief[@]}" --jobs 2 --etcd-tls --etcd-host-names --kinds dead-process,all-refused -- sh start.sh
  results_are 'dead-process:passed all-refused:failed'
  is_clean podman
}

# signal_drill own|root SIGNAL ENGINE [OPTION...]: sends the signal to the user's playdead, or to the one that sudo runs.
signal_drill() {
  local pid
  rm -f options working
  set -m
  as_user "$PLAYDEAD" drill --etcd "${@:4}" --request './works.sh && touch working' -- \
    sh -c "echo \$PLAYDEAD_CONTAINER_OPTIONS >options; $3 run \$PLAYDEAD_CONTAINER_OPTIONS localhost/agent" &
  set +m
  pid=$!
  eventually test -e working
  [ "$1" = own ] || pid=$(pgrep --oldest -f "^$PLAYDEAD sudo-drill")
  kill "-$2" "$pid"
  not wait $!
  eventually not pgrep -x 'playdead|pd-guard'
  not compgen -G "/sys/fs/cgroup/$(group_name)"
  not compgen -G "/sys/fs/cgroup/*/$(group_name)"
}

group_name() { grep -oP 'playdead.drill=\K\w+' options; }

test_a_signal_removes_only_the_containers_of_the_drill() {
  import_agent docker
  docker run --detach --name bystander --label playdead.drill=other localhost/etcd sleep infinity
  signal_drill own INT docker
  signal_drill own KILL docker
  signal_drill root KILL docker
  [ "$(docker ps --format '{{.Names}}')" = bystander ]
  docker rm --force bystander
  is_clean docker
}

# tier: extra
test_a_crash_leaves_no_container_of_podman() {
  import_agent as_user podman
  signal_drill root KILL podman
  is_clean as_user podman
  import_agent podman
  signal_drill root KILL podman --privileged
  is_clean podman
}

# tier: extra
test_a_failed_stop_is_untested_even_if_the_round_is_accepted() {
  import_agent docker
  printf '%s\n' '#!/bin/sh' '[ "$1" = ps ] && mkdir /run/work/once && echo busy >&2 && exit 1' 'exec docker "$@"' |
    install /dev/stdin docker
  drill 3 "${brief[@]}" --kinds dead-process,start-alone --accept start-alone -- ./docker run localhost/agent
  holds '.rounds[-1] | .result == "untested" and .code == "not-stopped"'
  is_clean docker
}

test_a_container_that_cannot_start_is_explained() {
  ends 1 playdead drill "${brief[@]}" -- docker run localhost/absent
  says 'No such image' 'drill pulls nothing'
  chown root /run/docker.sock
  ends 4 playdead drill "${brief[@]}" -- docker run localhost/absent
  says 'permission denied' --privileged
  is_clean docker
}

test_a_health_check_does_not_run_and_exec_may_not_use_etcd() {
  import_agent docker
  cat >check.py <<'END'
import os, socket, time
open(os.environ["PLAYDEAD_WORK"] + "/checked", "w")
with socket.create_connection(("etcd1", 2379)):
    time.sleep(1)
END
  printf '%s\n' 'FROM localhost/agent' 'COPY check.py /' 'HEALTHCHECK --interval=1s CMD ["python3", "/check.py"]' >Dockerfile
  DOCKER_BUILDKIT=0 docker build --quiet --tag localhost/checked .
  options=(--etcd --down 6s --every 500ms --kinds all-refused)
  service=(docker run --name app localhost/checked)

  drill 0 "${options[@]}" --request './works.sh && docker exec app python3 -V' \
    --always 'test ! -e "$PLAYDEAD_WORK/checked"' -- "${service[@]}"
  ends 1 playdead drill "${options[@]}" --request 'docker exec app python3 /check.py' -- "${service[@]}"
  says 'runs python3 in the container'
  # An earlier error makes drill repeat the round without a fault, which must not hide the only use of etcd.
  cat >request.sh <<'END'
./works.sh || exit
echo >>"$PLAYDEAD_WORK/runs"
case $(wc -l <"$PLAYDEAD_WORK/runs") in
  2) exit 1 ;;
  5) docker exec app python3 /check.py ;;
esac
END
  ends 1 playdead drill "${options[@]}" --request 'sh request.sh' -- "${service[@]}"
  says 'runs python3 in the container'
  is_clean docker
}

# tier: extra
test_an_image_runs_beside_the_users_cluster() {
  import_agent docker
  # Docker's firewall drops what other bridges forward.
  iptables --policy FORWARD ACCEPT
  start_cluster
  drill 3 --etcd=etcd://10.0.0.1:2379 "${brief[@]:1}" --kinds dead-process,start-member-down -- \
    docker run localhost/agent --defect waits-for-first-member
  results_are 'dead-process:passed start-member-down:failed'
  is_clean docker
}

# tier: extra
test_the_files_of_a_rootless_container_are_removed_without_root() {
  import_agent as_user podman
  start_cluster
  cat >setup.sh <<'END'
podman run $PLAYDEAD_CONTAINER_OPTIONS --entrypoint python3 localhost/agent -c 'import os
os.makedirs(os.environ["PLAYDEAD_WORK"] + "/data/inner")'
echo "$PLAYDEAD_WORK" >work
END
  drill 0 --etcd=etcd://10.0.0.1:2379 "${brief[@]:1}" --kinds dead-process --setup 'sh -e setup.sh' -- \
    podman run localhost/agent
  [ ! -e "$(dirname "$(cat work)")" ]
  is_clean as_user podman
}

# tier: extra
test_the_image_passes_every_round() {
  import_agent docker
  drill 0 --etcd --etcd-tls --etcd-auth --jobs 3 --every 500ms --request ./works.sh -- \
    docker run --rm -e ETCD_ENDPOINTS localhost/agent
  holds '[.rounds[1:][] | select(.result == "passed") | .kind] | unique | length == 16'
  is_clean docker
}
