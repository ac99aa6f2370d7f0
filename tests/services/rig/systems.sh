#!/usr/bin/env bash
# Starts real clusters in the namespaces n1..n4, which have the addresses 10.0.0.1..4 on one bridge. Needs the
# helpers of tests/kit/src/cluster.sh. The functions return before the cluster is ready.

# start_consul [OPTION...]: servers consul1..3 and the client agent consul4. n3 serves HTTP on 127.0.0.1 only, which is
# Consul's default. By default, autopilot would remove an isolated server from the voters.
start_consul() {
  local i options retry
  for i in 1 2 3 4; do
    options=() retry=()
    [ "$i" = 4 ] || options+=(-server -bootstrap-expect 3)
    # A client agent of Consul 1.7 with ACLs has a race at startup, and panics if it loses.
    [ "$i" != 4 ] || retry=(sh -c '"$@" || exec "$@"' -)
    [ "$i" = 3 ] || options+=(-client 0.0.0.0)
    spawn "$i" consul "${retry[@]}" consul agent "${options[@]}" -node "consul$i" -bind "10.0.0.$i" \
      -data-dir "/run/consul$i" -retry-join 10.0.0.$((i == 1 ? 2 : 1)) -retry-interval 250ms \
      -hcl 'disable_update_check = true' -hcl 'performance { raft_multiplier = 2 }' \
      -hcl 'autopilot { cleanup_dead_servers = false, server_stabilization_time = "1s" }' "$@"
  done
}

# JetStream servers nats1..3, and nats4 without JetStream.
start_nats() {
  local i options
  for i in 1 2 3 4; do
    options=()
    [ "$i" = 4 ] || options+=(--jetstream --store_dir "/run/nats$i")
    PATH=$PATH:/usr/sbin spawn "$i" nats nats-server "${options[@]}" --name "nats$i" --http_port 8222 \
      --cluster_name test --cluster "nats://10.0.0.$i:6222" \
      --routes nats://10.0.0.1:6222,nats://10.0.0.2:6222,nats://10.0.0.3:6222
  done
}

# nats_request SUBJECT JSON: prints the reply from n1.
nats_request() {
  {
    printf 'CONNECT {"verbose":false}\r\nSUB reply 1\r\nPUB %s reply %s\r\n%s\r\n' "$1" "${#2}" "$2" >&3
    timeout 10 grep -m1 '^{' <&3
  } 3<>/dev/tcp/10.0.0.1/4222
}

# serve_pages N PORT: responds to GET /PATH?QUERY with the file of that name in /run/pages, whose first line is the
# status. Appends the request headers to /run/headers.
serve_pages() {
  mkdir -p /run/pages
  spawn "$1" http python3 -c '
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with open("/run/headers", "a") as headers, open("/run/pages" + self.path, "rb") as page:
            headers.write(str(self.headers))
            headers.flush()
            self.send_response(int(page.readline()))
            self.end_headers()
            self.wfile.write(page.read())
http.server.ThreadingHTTPServer(("", int(sys.argv[1])), Handler).serve_forever()' "$2"
}

# page PATH STATUS BODY
page() { printf '%s\n%s' "$2" "$3" >"/run/pages/$1"; }

has_two_redis_replicas() {
  [ "$(ip netns exec n1 redis-cli info replication | grep -c state=online)" = 2 ]
}

knows_both_others() { redis-cli -h "10.0.0.$1" -p 26379 info sentinel | grep slaves=2,sentinels=3 >/dev/null; }

# start_sentinel [PREFIX]: the master "mymaster" on n1, replicas on n2 and n3, and a sentinel on each. The server on nN
# is announced as PREFIXN, by default its address.
start_sentinel() {
  local i options prefix=${1:-10.0.0.} uses_names=no
  [ $# = 0 ] || uses_names=yes
  for i in 1 2 3; do
    mkdir "/run/redis$i"
    options=()
    [ "$i" = 1 ] || options+=(--replicaof "${prefix}1" 6379 --replica-announce-ip "$prefix$i")
    spawn "$i" redis redis-server --dir "/run/redis$i" --protected-mode no --save '' \
      --repl-diskless-sync-delay 0 "${options[@]}"
  done
  # A sentinel reads the list of replicas when it starts, and then only every 10 s.
  eventually has_two_redis_replicas
  for i in 1 2 3; do
    cat >"/run/redis$i/sentinel.conf" <<CONFIG
dir /run/redis$i
protected-mode no
sentinel resolve-hostnames $uses_names
sentinel announce-hostnames $uses_names
sentinel announce-ip $prefix$i
sentinel monitor mymaster ${prefix}1 6379 2
sentinel down-after-milliseconds mymaster 2000
sentinel failover-timeout mymaster 4000
CONFIG
    spawn "$i" sentinel redis-server "/run/redis$i/sentinel.conf" --sentinel
  done
}

# print_patroni_config N. The minimum ttl is 20, and loop_wait + 2 * retry_timeout must not exceed it.
print_patroni_config() {
  local servers=(/usr/lib/postgresql/*/bin/postgres)
  cat <<CONFIG
scope: test
name: pg$1
restapi: {listen: "0.0.0.0:8008", connect_address: "10.0.0.$1:8008"}
# use_proxies turns off the discovery of the other etcd members.
etcd3: {hosts: "127.0.0.1:2379", use_proxies: true}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 1, retry_timeout: 5, postgresql: {use_pg_rewind: true}}
  initdb: [no-sync, {locale: C}]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: 10.0.0.$1:5432
  bin_dir: ${servers[-1]%/*}
  data_dir: /run/patroni$1/data
  pgpass: /run/patroni$1/pgpass
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  pg_hba: [local all all trust, host all all all trust, host replication all all trust]
  basebackup: {checkpoint: fast}
  parameters:
    unix_socket_directories: /run/patroni$1
    shared_buffers: 16MB
    # A killed server then leaves no files in /dev/shm.
    dynamic_shared_memory_type: mmap
    # An isolated primary waits this long for its replicas before it stops.
    wal_sender_timeout: 5s
CONFIG
}

# Patroni members pg1..3, each of which uses only the etcd member on its own node.
start_patroni() {
  local i
  for i in 1 2 3; do
    spawn "$i" etcd etcd --name "etcd$i" --data-dir "/run/etcd$i" --pre-vote \
      --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
      --listen-peer-urls "http://10.0.0.$i:2380" --initial-advertise-peer-urls "http://10.0.0.$i:2380" \
      --initial-cluster etcd1=http://10.0.0.1:2380,etcd2=http://10.0.0.2:2380,etcd3=http://10.0.0.3:2380
    cp "/run/n$i.pid" "/run/etcd$i.pid"
  done
  for i in 1 2 3; do
    # Patroni sleeps for 5 s if etcd is not ready.
    eventually ip netns exec "n$i" etcdctl endpoint health
    install -d -o postgres "/run/patroni$i"
    print_patroni_config "$i" | install -m 644 /dev/stdin "/run/patroni$i/patroni.yml"
    # PostgreSQL refuses to run as root. The IPC namespace frees its System V shared memory when it is killed.
    spawn "$i" patroni unshare --ipc --wd "/run/patroni$i" \
      setpriv --reuid postgres --regid postgres --clear-groups --reset-env patroni patroni.yml
  done
}

# Two voters and the observer n3. A server without a quorum switches to read-only mode.
start_zookeeper() {
  local i
  for i in 1 2 3; do
    mkdir "/run/zk$i"
    echo "$i" >"/run/zk$i/myid"
    printf '%s\n' tickTime=500 initLimit=50 syncLimit=10 clientPort=2181 admin.enableServer=false "dataDir=/run/zk$i" \
      server.1=10.0.0.1:2888:3888 server.2=10.0.0.2:2888:3888 server.3=10.0.0.3:2888:3888:observer >"/run/zk$i/zoo.cfg"
    spawn "$i" zookeeper java -Xmx64m -XX:TieredStopAtLevel=1 -XX:-UsePerfData -Dreadonlymode.enabled=true \
      -cp /usr/share/java/zookeeper.jar org.apache.zookeeper.server.quorum.QuorumPeerMain "/run/zk$i/zoo.cfg"
  done
}
