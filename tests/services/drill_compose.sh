#!/usr/bin/env bash
# `playdead drill --etcd` on a service that Compose runs beside its cluster, and that Docker restarts.

source "$TESTS/kit/src/etcd_drill.sh"
source "$TESTS/services/rig/projects.sh"

# The request needs the whole PATH.
playdead() { "$PLAYDEAD" "$@"; }

options=(--etcd --compose . --container app --down 10s --recover-within 30s --every 500ms --request ./works.sh)

# start_project DEFECT [HEALTH_CHECK]
start_project() {
  sed -i 's/"127.0.0.1", 8000/"0.0.0.0", 8000/' agent.py
  cat >start <<'END'
exec etcd --name "$1" --data-dir /tmp/data --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "http://$1:2379" \
  --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls "http://$1:2380" \
  --initial-cluster m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380
END
  project app <<END
m1: { <<: *base, image: localhost/etcd, command: sh start m1 }
m2: { <<: *base, image: localhost/etcd, command: sh start m2 }
m3: { <<: *base, image: localhost/etcd, command: sh start m3 }
app: { <<: *base, command: /usr/bin/python3 agent.py --ttl 3 --defect $1, restart: unless-stopped, ports: ["8000:8000"],
  healthcheck: { test: "${2:-true}", interval: 1s },
  environment: ["ETCD_ENDPOINTS=m1:2379,m2:2379,m3:2379"] }
END
  becomes 'm1:yes/yes m2:yes/yes m3:yes/yes' --compose .
}

restarts() { docker inspect --format '{{.RestartCount}}' test-app-1; }

test_a_fault_outlasts_the_restarts_of_a_container() {
  start_project exits-when-alone
  before=$(restarts)
  drill 0 "${options[@]}" --allow-restart --kinds all-refused,dead-host
  results_are 'all-refused:passed dead-host:passed'
  [ "$(restarts)" -gt "$before" ]
  holds '.rounds[1].each_second | test("\\|[.x]{2}x{7,}\\|")'
}

# tier: extra
test_an_exit_fails_only_its_own_round() {
  start_project exits-when-alone
  drill 3 "${options[@]}" --kinds all-refused,dead-process
  results_are 'all-refused:failed dead-process:passed'
  holds '.rounds[1].code == "exited"'
}

# tier: extra
test_each_fault_on_the_host_fails_a_pinned_service() {
  start_project pinned
  drill 3 "${options[@]}" --allow-restart --kinds dead-process,hung-process,dead-host,flap-process,all-silent
  results_are 'dead-process:failed hung-process:failed dead-host:failed flap-process:passed all-silent:passed'
}

# tier: extra
test_a_health_check_that_uses_etcd_ends_the_drill() {
  start_project pinned 'etcdctl --endpoints m2:2379 get key'
  ends 1 playdead drill "${options[@]}" --kinds all-refused
  says 'runs etcdctl in the container' 'disable the health check'
}
