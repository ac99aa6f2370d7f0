//! Ports, roles and the parts of a cluster come from sockets and processes, not from defaults (issue 41).

use testkit::own_machine::{run_cluster, run_with_sudo};

use crate::rig::engines::Machine;

#[test]
fn a_compose_etcd_is_checked_and_failed_on_its_own_ports() {
    Machine::with(&["user", "docker"]).script(
        r#"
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
ends 3 steps "--check odd=etcd" 'expect.not-live = "odd"'; says "listens on 22379, 22380, not on 2379"
ends 2 playdead dead-process odd --compose . --check odd=etcd; says "--check NODE=CHECK:PORT"
becomes "odd:yes/yes" --compose . --check odd=etcd:22379

echo "user ALL=(root) NOPASSWD: $PLAYDEAD session" >/etc/sudoers
as_user() { setpriv --reuid user --regid user --init-groups env DOCKER_HOST=tcp://127.0.0.1:2375 PATH=/run/bin playdead "$@"; }
ends 0 as_user quorum --compose . --wait 60s
ends 0 as_user dead-process a --compose .; says "a ($(address_of a):12379, $(address_of a):12380)"
becomes "^a:no/no b:yes/yes c:yes/yes" --compose .
playdead heal --compose .
ends 0 playdead storm --compose . --kinds dead-process --every 400ms --for 1s --quiet-end 60s --seed 1 --require-hits

kill -KILL "$(server_process b)"
becomes "^a:yes/yes b:no/no c:yes/yes" --compose .
"#,
    );
}

#[test]
fn scripts_hide_the_roles_of_a_sentinel_project_until_its_processes_show_them() {
    Machine::with(&["docker"]).script(
        r#"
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
"#,
    );
}

#[test]
fn members_on_the_host_network_have_a_port_each() {
    Machine::with(&["docker"]).script(
        r#"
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
ends 0 playdead quorum --compose . --wait 120s; says z1 z2 z3
ends 0 steps "" 'wait = { quorum = "all", able = "all", within = "60s" }' \
  'fault = "dead-process z2 --node z2 --allow-host-network --name z2"' 'expect = { not-live = "z2", live = ["z1", "z3"] }' \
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
  'fault = "dead-process e2 --node e2 --allow-host-network --name e2"' 'expect = { not-live = "e2", live = ["e1", "e3"] }' \
  'heal = "e2"' 'wait = { quorum = "all", within = "60s" }' 'fault = "partition --isolate e1 --allow-host-network"' \
  'wait = { no-quorum = "e1", quorum = ["e2", "e3"], within = "60s" }'
"#,
    );
}

#[test]
fn one_image_runs_patroni_its_store_and_a_proxy_and_an_isolated_primary_fails_over() {
    Machine::with(&["docker"]).script(
        r#"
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
  basebackup: { checkpoint: fast }
  parameters: { unix_socket_directories: /tmp, shared_buffers: 16MB }
END
{
  for name in etcd1 etcd2 etcd3; do echo "$name: { <<: *base, command: /bin/sh entrypoint.sh etcd --name $name }"; done
  for name in haproxy balancer; do echo "$name: { <<: *base, command: /bin/sh entrypoint.sh $name }"; done
  for name in pg1 pg2; do
    echo "$name: { <<: *base, command: /bin/sh entrypoint.sh, user: '$(id -u postgres)', init: true, environment: [PATRONI_NAME=$name] }"
  done
} | project patroni
has_replica() { inside haproxy curl -s "$(address_of pg1):8009/cluster" | jq -en 'any(input.members[]; .lag == 0)'; }
eventually has_replica
becomes "^etcd1:yes/yes etcd2:yes/yes etcd3:yes/yes leader:etcd" --compose . --check etcd
becomes "^pg1:yes/yes pg2:yes/yes leader:pg" --compose . --check patroni
becomes "^pg1:yes/yes pg2:yes/yes leader:pg" --compose .
old=$(leader) new=$(leader | tr 12 21)

ends 0 playdead partition --split halves --compose . --dry-run; says "sides: etcd1, etcd2, etcd3, pg" "both sides: balancer, haproxy"
ends 0 playdead storm --compose . --kinds partition --for 2s --every 1s --dry-run; says ,etcd1,etcd2,etcd3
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
playdead heal --compose .

# Without pg_rewind, the old primary runs as a replica that cannot follow.
has_diverged() { playdead quorum --compose . | grep -q "^$old .*the replica is on timeline 1, but leader $new is on 2"; }
eventually has_diverged
ends 3 playdead quorum --compose . --wait 1ms

docker kill test-etcd3-1 test-haproxy-1 "test-$old-1"
becomes "^etcd1:yes/yes etcd2:yes/yes etcd3:no/no leader:etcd" --compose . --check etcd
becomes "^pg1:[a-z/]* pg2:[a-z/]* leader:$new" --compose .
health --compose . | grep -q "$old:no/no"
"#,
    );
}

#[test]
fn a_nodes_file_without_ports_follows_the_server_and_isolates_its_replicas() {
    run_with_sudo(
        r#"
hosts 6
for i in 1 2; do
  spawn "$i" redis redis-server --protected-mode no --save '' --dir /run $([ "$i" = 1 ] || echo --replicaof 10.0.0.1 6379)
done
for i in 3 4 5; do
  printf '%s\n' "port 500$i" "protected-mode no" "sentinel monitor m 10.0.0.1 6379 2" >"/run/sentinel$i.conf"
  spawn "$i" sentinel redis-server "/run/sentinel$i.conf" --sentinel
done
nodes 6; sed -i '3,5s/ }/, check = "redis-sentinel" }/' nodes.toml
becomes "^n3:yes/yes n4:yes/yes n5:yes/yes leader:n1"
ends 0 scenario 'expect.able = "all"' 'fault = "partition --isolate leader --name cut"' \
  'run = { node = "n6", command = "redis-cli -h 10.0.0.1 ping" }' \
  'run = { node = "n2", command = "! ping -c1 -W0.2 10.0.0.1" }'
says "sides: n1 | n2, n3, n4, n5; connected to both sides: n6"
ends 0 as_tester playdead partition --isolate n3 --nodes nodes.toml -- true; says "sides: n3 | n1, n2, n4, n5;"
ends 0 playdead partition --isolate 10.0.0.1,10.0.0.3 --nodes nodes.toml -- true; says "sides: n1, n3 | n2, n4, n5;"
ends 0 playdead partition leader followers --nodes nodes.toml -- true; says "stay connected to all sides: n2;"
# The minority has only a sentinel, so the master would never be in it.
ends 2 scenario 'partition = "n1,n3 n2,n4,n5"' 'wait.not-leader = "minority"'; says "the leader may be n1"
ends 0 scenario 'expect.leader = "n1"'
cp nodes.toml all.toml

# A client may have a port, and a Redis server that is not a node cannot be cut off.
spawn 6 http python3 -m http.server 80; eventually curl -so /dev/null 10.0.0.6
sed -i '6s/ }/, client-port = 80 }/; 1,2d' nodes.toml
ends 0 playdead partition --isolate n3 --nodes nodes.toml -- true
says "sides: n3 | n4, n5; connected to both sides: n6" "found no store or Redis server"
mv all.toml nodes.toml
sed -i '2s/ }/, client = true }/; 6s/ }/, client = false }/' nodes.toml
ends 0 as_tester playdead partition --isolate n3 --nodes nodes.toml -- true; says "sides: n3 | n1, n4, n5, n6;"

# Another program does not make a killed member's default port doubtful.
spawn 6 redis redis-server --save ''
echo 'nodes.n6 = { netns = "n6", check = "redis-sentinel" }' >nodes.toml
eventually ip netns exec n6 redis-cli ping
becomes "^n6:no/no"
echo 'nodes.n3 = { netns = "n3", check = "redis-sentinel", client-port = 26379 }' >nodes.toml
becomes "^n3:no/no"
# A whole host may run other servers of the same system.
echo 'nodes.n3 = { via = "ip netns exec n3", check = "redis-sentinel" }' >nodes.toml
becomes "^n3:unknown/unknown"; grep -q "listens on 5003, not on 26379; set client-port" /run/health.json
"#,
    );
}

/// CockroachDB is a stand-in that gives its documented responses.
#[test]
fn consul_nats_and_cockroachdb_are_found_on_other_ports() {
    run_cluster(
        r#"
hosts 3
cat >cockroach <<'END'
import http.server, socket, sys
ports = {flag: int(value.split(":")[1]) for flag, value in (word.split("=") for word in sys.argv[2:])}
others = [socket.create_server(("", ports[flag])) for flag in ("--listen-addr", "--sql-addr")]
http.server.HTTPServer(("", ports["--http-addr"]), http.server.SimpleHTTPRequestHandler).serve_forever()
END
echo {} >health
for i in 1 2; do
  mkdir "consul$i"
  echo "{\"ports\": {\"http\": 1850$i, \"server\": 1830$i}, \"disable_update_check\": true}" >"consul$i/ports.json"
  spawn "$i" consul consul agent -server -bootstrap-expect 2 -node "consul$i" -bind "10.0.0.$i" -config-dir "consul$i" \
    -data-dir "/run/consul$i" -retry-join "10.0.0.$((3 - i))" -retry-interval 250ms -hcl 'performance { raft_multiplier = 2 }'
  printf '%s\n' "server_name: nats$i" "http_port: 1822$i" "jetstream { store_dir: /run/nats$i }" \
    "cluster { name: test, port: 1622$i, routes: [\"nats://10.0.0.1:16221\", \"nats://10.0.0.2:16222\"] }" >"nats$i.conf"
  PATH=$PATH:/usr/sbin spawn "$i" nats nats-server -c "nats$i.conf"
  spawn "$i" cockroach python3 cockroach start "--http-addr=:808$i" "--listen-addr=:2635$i" --sql-addr=:26257
done
for system in consul:18501:18301 nats:18221:16221 cockroachdb:8081:26351; do
  IFS=: read -r check client peer <<<"$system"
  nodes 2 "check = \"$check\""
  becomes "^n1:yes/yes n2:yes/yes leader:$([ "$check" = cockroachdb ] && echo null || echo 'n[12]')"
  ends 0 scenario 'expect.able = "all"'
  ends 0 playdead dead-process n1 --nodes nodes.toml --dry-run; says "$client comment \"n1\"" "$peer comment \"n1\""
done

# Only a Consul server is Patroni's store, not the agent beside a client.
spawn 3 consul consul agent -node consul3 -bind 10.0.0.3 -data-dir /run/consul3 -hcl 'disable_update_check = true'
eventually ip netns exec n3 consul members
add_host 4
nodes 4; sed -i '4s/ }/, check = "patroni" }/' nodes.toml
ends 0 playdead partition --isolate n4 --nodes nodes.toml --dry-run; says "sides: n4 | n1, n2; connected to both sides: n3"
"#,
    );
}

/// A process chooses the paths in its arguments, so root must not read more through them than the process could.
#[test]
fn a_configuration_file_is_read_with_the_permissions_of_the_server() {
    run_cluster(
        r#"hosts 1; nodes 1 'check = "etcd"'
mkdir -m 755 /run/settings; echo "listen-client-urls: http://0.0.0.0:12379" | install -m 644 /dev/stdin /run/settings/etcd.yml
install -m 644 /dev/stdin /run/etcd <<'END'
import socket, time
servers = [socket.create_server(("", port)) for port in (12379, 12380)]
time.sleep(600)
END
spawn 1 etcd setpriv --reuid nobody --regid nogroup --clear-groups /usr/bin/python3 /run/etcd --config-file /run/settings/etcd.yml
eventually ip netns exec n1 bash -c ': </dev/tcp/127.0.0.1/12380'
ends 0 playdead dead-process n1 --netns n1 --nodes nodes.toml --dry-run; says 12379
chmod 700 /run/settings
ends 2 playdead dead-process n1 --netns n1 --nodes nodes.toml --dry-run; says "the client port is unknown"
"#,
    );
}

#[test]
fn a_renamed_server_on_other_ports_is_unknown_rather_than_down() {
    run_cluster(
        r#"hosts 1; nodes 1 'check = "etcd"'
ln -s "$(command -v etcd)" store
spawn 1 etcd ./store --listen-client-urls http://0.0.0.0:12379 --advertise-client-urls http://10.0.0.1:12379 \
  --listen-peer-urls http://127.0.0.1:12380
eventually etcdctl --endpoints 10.0.0.1:12379 endpoint health
ends 3 scenario 'expect.no-quorum = "all"'; says "listens on 12379, 12380, not on 2379; set client-port"
signal KILL 1; eventually has_no_listener 1
ends 0 scenario 'expect.no-quorum = "all"'
"#,
    );
}
