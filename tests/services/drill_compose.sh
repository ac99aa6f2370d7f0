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
app: { <<: *base, command: /usr/bin/python3 agent.py --ttl 3 ${1:+--defect $1}, restart: unless-stopped, ports: ["8000:8000"],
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

# plans_kill OPTION...: whether a storm would kill a member.
plans_kill() {
  ends 0 playdead storm --for 60s --seed 1 --dry-run "$@"
  [[ $said = *'  kill '* ]]
}

test_a_storm_kills_a_member_with_volatile_data_only_on_request() {
  server='etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://0.0.0.0:2379 --data-dir'
  project etcd <<END
one: { <<: *base, container_name: one, command: '$server /tmp/data' }
END
  becomes 'one:yes/yes' --compose .
  not plans_kill --compose .
  says 'left out of the storm: kill, because one has its data on a tmpfs (/tmp)'
  plans_kill --compose . --kinds kill
  commands="commands = { kill = 'docker kill one', start = 'docker start one' }"
  echo "nodes.one = { container = 'one', check = 'etcd', $commands }" >nodes.toml
  plans_kill --nodes nodes.toml

  project etcd <<END
one: { <<: *base, container_name: one, command: '$server /data', tmpfs: [/tmp, /cache] }
END
  becomes 'one:yes/yes' --compose .
  plans_kill --compose .

  docker run --detach --rm --volume /usr:/usr:ro --label "com.docker.compose.project.working_dir=$PWD" \
    --label com.docker.compose.service=two --label com.docker.compose.project=test localhost/etcd $server /data
  not plans_kill --compose .
  says 'two runs in a --rm container'
}

# tier: extra
test_a_default_drill_keeps_the_data_on_a_tmpfs() {
  start_project ''
  etcdctl --endpoints "$(address_of m1):2379" put kept yes
  drill 0 "${options[@]}"
  holds '.rounds[-1] | .kind == "all-restart" and .result == "skipped" and .code == "volatile-data"'
  grep 'm1 has its data on a tmpfs (/tmp)' drill.json
  [ "$(etcdctl --endpoints "$(address_of m1):2379" get kept --print-value-only)" = yes ]
}
