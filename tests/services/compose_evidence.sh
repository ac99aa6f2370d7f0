#!/usr/bin/env bash
# Health checks of Compose projects. compose_evidence.rs starts the engines.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/services/rig/projects.sh"

test_a_compose_etcd_is_checked_and_failed_on_its_own_ports() {
  # Only the process shows the ports, and the container outlives it.
  cat >start <<'END'
while [ -e "hold-$1" ]; do sleep 0.1; done
etcd --name "$1" --data-dir "/data-$1" --heartbeat-interval 50 --election-timeout 500 \
  --listen-client-urls http://0.0.0.0:12379 --advertise-client-urls "http://$1:12379" \
  --listen-peer-urls http://0.0.0.0:12380 --initial-advertise-peer-urls "http://$1:12380" \
  --initial-cluster a=http://a:12380,b=http://b:12380,c=http://c:12380
exec sleep infinity
END
  ln -s "$(command -v etcd)" renamed
  touch hold-c
  project app <<'END'
a: { <<: *base, image: localhost/etcd, command: sh start a }
b: { <<: *base, image: localhost/etcd, command: sh start b }
c: { <<: *base, image: localhost/etcd, command: sh start c }
odd: { <<: *base, command: './renamed --data-dir /tmp/data --listen-peer-urls http://127.0.0.1:22380
  --listen-client-urls http://0.0.0.0:22379 --advertise-client-urls http://odd:22379' }
END
  becomes "^a:yes/yes b:yes/yes c:no/no leader" --compose .
  ends 0 steps "" 'run.command = "/usr/bin/rm /run/work/hold-c"' 'wait = { quorum = "all", within = "60s" }' \
    'expect.able = "all"' 'kill = "c"' 'expect.not-live = "c"' 'start = "c"' 'wait = { steady = "500ms", within = "60s" }'
  for claim in no-quorum not-live not-able; do ends 3 steps "" "expect.$claim = 'all'"; done
  becomes "^a:yes/yes b:yes/yes c:yes/yes leader" --compose . --check etcd
  ends 0 steps "" 'wait = { quorum = "all", from = "odd", within = "60s" }'

  # A port of the user wins. A guessed one proves nothing.
  becomes "^a:no/no b:yes/yes" --compose . --check a=etcd:2379
  becomes "odd:unknown/unknown" --compose . --check odd=etcd
  ends 3 steps "--check odd=etcd" 'expect.not-live = "odd"'
  says "listens on 22379, 22380, not on 2379"
  ends 2 playdead dead-process odd --compose . --check odd=etcd
  says "--check NODE=CHECK:PORT"
  becomes "odd:yes/unknown" --compose . --check odd=etcd:22379
  grep -q "not in the same cluster as node a" /run/health.json

  echo "user ALL=(root) NOPASSWD: $PLAYDEAD session" >/etc/sudoers
  as_user() { setpriv --reuid user --regid user --init-groups env DOCKER_HOST=tcp://127.0.0.1:2375 PATH=/run/bin playdead "$@"; }
  ends 0 as_user quorum --compose . --wait 60s
  ends 0 as_user dead-process a --compose .
  says "a ($(address_of a):12379, $(address_of a):12380)"
  becomes "^a:no/no b:yes/yes c:yes/yes" --compose .
  playdead heal --no-require-hits --compose .
  ends 0 playdead storm --compose . --kinds dead-process --every 400ms --for 1s --quiet-end 60s --seed 1 --require-hits

  kill -KILL "$(server_process b)"
  becomes "^a:yes/yes b:no/no c:yes/yes" --compose .
}

# tier: extra
test_scripts_hide_the_roles_of_a_sentinel_project_until_its_processes_show_them() {
  cat >start <<'END'
case $ROLE in
  data) exec redis-server --protected-mode no --dir /tmp ${MASTER:+--replicaof $MASTER 6379} ;;
  sentinel)
    printf '%s\n' "port 5000" "protected-mode no" "sentinel monitor m $(getent hosts master | cut -d' ' -f1) 6379 2" >/tmp/s.conf
    exec redis-server /tmp/s.conf --sentinel ;;
esac
END
  echo "sleep infinity" >client
  project redis <<'END'
master: { <<: *base, command: sh start, environment: [ROLE=data] }
replica: { <<: *base, command: sh start, environment: [ROLE=data, MASTER=master], depends_on: [master] }
sentinel: { <<: *base, command: sh start, environment: [ROLE=sentinel], depends_on: [master], deploy: { replicas: 3 } }
app: { <<: *base, command: sh client }
END
  becomes "^sentinel-1:yes/yes sentinel-2:yes/yes sentinel-3:yes/yes leader:master" --compose .
  ends 0 playdead partition --isolate leader --compose . --dry-run
  says "sides: master | replica, sentinel-1, sentinel-2, sentinel-3; connected to both sides: app"
  docker kill test-sentinel-3 test-replica-1
  becomes "^sentinel-1:yes/yes sentinel-2:yes/yes sentinel-3:no/no leader:master" --compose .
  ends 0 playdead partition --isolate leader --compose . --dry-run
  says "sides: master | sentinel-1, sentinel-2; connected to both sides: app" "node replica" "node sentinel-3"
}

# tier: extra
test_members_on_the_host_network_have_a_port_each() {
  for i in 1 2 3; do
    printf '%s\n' tickTime=500 initLimit=50 syncLimit=10 "clientPort=218$i" admin.enableServer=false dataDir=/tmp \
      server.1=127.0.0.1:2881:3881 server.2=127.0.0.1:2882:3882 server.3=127.0.0.1:2883:3883 >"zoo$i.cfg"
  done
  echo clientPortAddress=127.0.0.1 >>zoo2.cfg
  cat >start <<'END'
echo "$1" >/tmp/myid
java -Xmx64m -XX:TieredStopAtLevel=1 -XX:-UsePerfData -cp /usr/share/java/zookeeper.jar \
  org.apache.zookeeper.server.quorum.QuorumPeerMain "zoo$1.cfg"
exec sleep infinity
END
  for i in 1 2 3; do echo "z$i: { <<: *base, network_mode: host, command: sh start $i }"; done | project zookeeper
  ends 0 playdead quorum --compose . --wait 120s
  says z1 z2 z3
  ends 0 steps "" 'wait = { quorum = "all", able = "all", within = "60s" }' \
    'fault = "dead-process z2 --node z2 --allow-host-network --name z2 --no-require-hits"' 'expect = { not-live = "z2", live = ["z1", "z3"] }' \
    'heal = "z2"' "run.command = 'kill -KILL $(server_process z3)'" 'wait = { not-live = "z3", within = "60s" }'
  # The default port is that of another member.
  becomes "^z1:yes/yes z2:yes/yes z3:unknown/unknown" --compose .
  grep -q "port 2181 belongs to a process outside the node" /run/health.json
  compose down

  # These members listen only on loopback.
  for i in 1 2 3; do
    echo "e$i: { <<: *base, network_mode: host, command: 'etcd --name e$i --data-dir /tmp/data --election-timeout 500
    --listen-client-urls http://127.0.0.1:${i}2379 --advertise-client-urls http://127.0.0.1:${i}2379
    --listen-peer-urls http://127.0.0.1:${i}2380 --initial-advertise-peer-urls http://127.0.0.1:${i}2380
    --initial-cluster e1=http://127.0.0.1:12380,e2=http://127.0.0.1:22380,e3=http://127.0.0.1:32380' }"
  done | project app
  ends 0 steps "" 'wait = { quorum = "all", able = "all", within = "60s" }' \
    'fault = "dead-process e2 --node e2 --allow-host-network --name e2 --no-require-hits"' 'expect = { not-live = "e2", live = ["e1", "e3"] }' \
    'heal = "e2"' 'wait = { quorum = "all", within = "60s" }' 'fault = "partition --isolate e1 --allow-host-network"' \
    'wait = { no-quorum = "e1", quorum = ["e2", "e3"], within = "60s" }'
}

# tier: extra
test_one_image_runs_patroni_its_store_and_a_proxy_and_an_isolated_primary_fails_over() {
  cat >entrypoint.sh <<'END'
case "${1-}" in
  etcd) exec "$@" --data-dir /tmp/data --heartbeat-interval 50 --election-timeout 500 \
    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "http://$3:2379" \
    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls "http://$3:2380" \
    --initial-cluster etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380 ;;
  haproxy | balancer) exec python3 -m http.server 5000 ;;
esac
until etcdctl --endpoints etcd1:2379,etcd2:2379,etcd3:2379 endpoint health; do sleep 0.1; done
export PATRONI_RESTAPI_CONNECT_ADDRESS=$PATRONI_NAME:8009 PATRONI_POSTGRESQL_CONNECT_ADDRESS=$PATRONI_NAME:5432
exec patroni patroni.yml
END
  servers=(/usr/lib/postgresql/*/bin/postgres)
  cat >patroni.yml <<END
scope: test
restapi: { listen: "0.0.0.0:8009" }
etcd3: { hosts: "etcd1:2379,etcd2:2379,etcd3:2379" }
watchdog: { mode: "off" }
bootstrap: { dcs: { ttl: 20, loop_wait: 1, retry_timeout: 5 }, initdb: [no-sync, { locale: C }] }
postgresql:
  listen: 0.0.0.0:5432
  bin_dir: ${servers[-1]%/*}
  data_dir: /tmp/data
  pgpass: /tmp/pgpass
  authentication: { superuser: { username: postgres }, replication: { username: replicator } }
  pg_hba: [local all all trust, host all all all trust, host replication all all trust]
  basebackup: [no-sync, { checkpoint: fast }]
  parameters: { unix_socket_directories: /tmp, shared_buffers: 16MB, fsync: "off" }
END
  {
    for name in etcd1 etcd2 etcd3; do echo "$name: { <<: *base, command: /bin/sh entrypoint.sh etcd --name $name }"; done
    for name in haproxy balancer; do echo "$name: { <<: *base, command: /bin/sh entrypoint.sh $name }"; done
    for name in pg1 pg2; do
      echo "$name: { <<: *base, command: /bin/sh entrypoint.sh, user: '$(id -u postgres)', init: true, environment: [PATRONI_NAME=$name] }"
    done
  } | project patroni
  has_replica() { inside haproxy curl -s "$(address_of pg1):8009/cluster" | jq -en 'any(input.members[]; .lag == 0)'; }
  # This waits for three etcd members, initdb and a base backup, one after the other.
  DEADLINE=$((4 * DEADLINE)) eventually has_replica
  becomes "^etcd1:yes/yes etcd2:yes/yes etcd3:yes/yes leader:etcd" --compose . --check etcd
  becomes "^pg1:yes/yes pg2:yes/yes leader:pg" --compose . --check patroni
  becomes "^pg1:yes/yes pg2:yes/yes leader:pg" --compose .
  old=$(leader) new=$(leader | tr 12 21)

  ends 0 playdead partition --split halves --compose . --dry-run
  says "sides: etcd1, etcd2, etcd3, pg" "both sides: balancer, haproxy"
  ends 0 playdead storm --compose . --kinds partition --for 2s --every 1s --dry-run
  says ,etcd1,etcd2,etcd3
  for name in etcd1 etcd2 etcd3 haproxy pg1 pg2; do
    echo "nodes.$name = { container = 'test-$name-1'$([[ $name != pg* ]] || echo ", check = 'patroni'") }"
  done >nodes.toml
  ends 0 playdead partition --isolate leader --nodes nodes.toml --dry-run
  says "sides: $old | etcd1, etcd2, etcd3, $new; connected to both sides: haproxy"

  ends 0 playdead partition --isolate leader --compose .
  says "sides: $old | etcd1, etcd2, etcd3, $new; connected to both sides: balancer, haproxy"
  inside haproxy psql -h "$(address_of "$old")" -U postgres -c 'create table lost ()'
  is_primary() { [ "$(inside haproxy psql -h "$(address_of "$1")" -U postgres -Atc 'select pg_is_in_recovery()')" = f ]; }
  DEADLINE=$((DEADLINE + 20)) eventually is_primary "$new"
  inside haproxy curl -s --max-time 30 -o /dev/null "$(address_of "$old"):8009/patroni"
  playdead heal --no-require-hits --compose .

  # Without pg_rewind, the old primary runs as a replica that cannot follow.
  has_diverged() {
    inside haproxy curl -s "$(address_of "$old"):8009/patroni"
    playdead quorum --compose . | tee quorum.log && grep "^$old .*the replica is on timeline 1, but leader $new is on 2" quorum.log
  }
  eventually has_diverged
  ends 3 playdead quorum --compose . --wait 1ms

  docker kill test-etcd3-1 test-haproxy-1 "test-$old-1"
  becomes "^etcd1:yes/yes etcd2:yes/yes etcd3:no/no leader:etcd" --compose . --check etcd
  becomes "^pg1:[a-z/]* pg2:[a-z/]* leader:$new" --compose .
  health --compose . | grep "$old:no/no" >/dev/null
}
