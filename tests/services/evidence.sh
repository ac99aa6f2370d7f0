#!/usr/bin/env bash
# Ports, roles and the parts of a cluster come from sockets and processes, not from defaults.

source "$TESTS/kit/src/cluster.sh"

test_a_nodes_file_without_ports_follows_the_server_and_isolates_its_replicas() {
  source "$TESTS/kit/src/sudo.sh"
  hosts 6
  for i in 1 2; do
    # shellcheck disable=SC2046 # One argument per word.
    spawn "$i" redis redis-server --protected-mode no --save '' --dir /run $([ "$i" = 1 ] || echo --replicaof 10.0.0.1 6379)
  done
  for i in 3 4 5; do
    printf '%s\n' "port 500$i" "protected-mode no" "sentinel monitor m 10.0.0.1 6379 2" >"/run/sentinel$i.conf"
    spawn "$i" sentinel redis-server "/run/sentinel$i.conf" --sentinel
  done
  nodes 6
  sed -i '3,5s/ }/, check = "redis-sentinel" }/' nodes.toml
  becomes "^n3:yes/yes n4:yes/yes n5:yes/yes leader:n1"
  ends 0 scenario 'expect.able = "all"' 'fault = "partition --isolate leader --name cut --no-require-hits"' \
    'run = { node = "n6", command = "redis-cli -h 10.0.0.1 ping" }' \
    'run = { node = "n2", command = "! ping -c1 -W0.2 10.0.0.1" }'
  says "sides: n1 | n2, n3, n4, n5; connected to both sides: n6"
  ends 0 as_tester playdead partition --isolate n3 --nodes nodes.toml --no-require-hits -- true
  says "sides: n3 | n1, n2, n4, n5;"
  ends 0 playdead partition --isolate 10.0.0.1,10.0.0.3 --nodes nodes.toml --no-require-hits -- true
  says "sides: n1, n3 | n2, n4, n5;"
  ends 0 playdead partition leader followers --nodes nodes.toml --no-require-hits -- true
  says "stay connected to all sides: n2;"
  # The minority has only a sentinel, so the master would never be in it.
  ends 2 scenario 'partition = "n1,n3 n2,n4,n5"' 'wait.not-leader = "minority"'
  says "the leader may be n1"
  ends 0 scenario 'expect.leader = "n1"'
  cp nodes.toml all.toml

  # A client may have a port, and a Redis server that is not a node cannot be cut off.
  spawn 6 http python3 -m http.server 80
  eventually curl -so /dev/null 10.0.0.6
  sed -i '6s/ }/, client-port = 80 }/; 1,2d' nodes.toml
  ends 0 playdead partition --isolate n3 --nodes nodes.toml --no-require-hits -- true
  says "sides: n3 | n4, n5; connected to both sides: n6" "found no store or Redis server"
  mv all.toml nodes.toml
  sed -i '2s/ }/, client = true }/; 6s/ }/, client = false }/' nodes.toml
  ends 0 as_tester playdead partition --isolate n3 --nodes nodes.toml --no-require-hits -- true
  says "sides: n3 | n1, n4, n5, n6;"

  # Another program does not make a killed member's default port doubtful.
  spawn 6 redis redis-server --save ''
  echo 'nodes.n6 = { netns = "n6", check = "redis-sentinel" }' >nodes.toml
  eventually ip netns exec n6 redis-cli ping
  becomes "^n6:no/no"
  echo 'nodes.n3 = { netns = "n3", check = "redis-sentinel", client-port = 26379 }' >nodes.toml
  becomes "^n3:no/no"
  # A whole host may run other servers of the same system.
  echo 'nodes.n3 = { via = "ip netns exec n3", check = "redis-sentinel" }' >nodes.toml
  becomes "^n3:unknown/unknown"
  grep -q "listens on 5003, not on 26379; set client-port" /run/health.json
}

# CockroachDB is a stand-in that gives its documented responses.
test_consul_nats_and_cockroachdb_are_found_on_other_ports() {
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
    ends 0 playdead dead-process n1 --nodes nodes.toml --dry-run
    says "$client comment \"n1\"" "$peer comment \"n1\""
  done

  # Only a Consul server is Patroni's store, not the agent beside a client.
  spawn 3 consul consul agent -node consul3 -bind 10.0.0.3 -data-dir /run/consul3 -hcl 'disable_update_check = true'
  eventually ip netns exec n3 consul members
  add_host 4
  nodes 4
  sed -i '4s/ }/, check = "patroni" }/' nodes.toml
  ends 0 playdead partition --isolate n4 --nodes nodes.toml --dry-run
  says "sides: n4 | n1, n2; connected to both sides: n3"
}

# A process chooses the paths in its arguments, so root must not read more through them than the process could.
test_a_configuration_file_is_read_with_the_permissions_of_the_server() {
  hosts 1
  nodes 1 'check = "etcd"'
  mkdir -m 755 /run/settings
  echo "listen-client-urls: http://0.0.0.0:12379" | install -m 644 /dev/stdin /run/settings/etcd.yml
  install -m 644 /dev/stdin /run/etcd <<'END'
import socket, time
servers = [socket.create_server(("", port)) for port in (12379, 12380)]
time.sleep(600)
END
  spawn 1 etcd setpriv --reuid nobody --regid nogroup --clear-groups /usr/bin/python3 /run/etcd --config-file /run/settings/etcd.yml
  eventually ip netns exec n1 bash -c ': </dev/tcp/127.0.0.1/12380'
  ends 0 playdead dead-process n1 --netns n1 --nodes nodes.toml --dry-run
  says 12379
  chmod 700 /run/settings
  ends 2 playdead dead-process n1 --netns n1 --nodes nodes.toml --dry-run
  says "the client port is unknown"
}

test_a_renamed_server_on_other_ports_is_unknown_rather_than_down() {
  hosts 1
  nodes 1 'check = "etcd"'
  ln -s "$(command -v etcd)" store
  spawn 1 etcd ./store --listen-client-urls http://0.0.0.0:12379 --advertise-client-urls http://10.0.0.1:12379 \
    --listen-peer-urls http://127.0.0.1:12380
  eventually etcdctl --endpoints 10.0.0.1:12379 endpoint health
  ends 3 scenario 'expect.no-quorum = "all"'
  says "listens on 12379, 12380, not on 2379; set client-port"
  signal KILL 1
  eventually has_no_listener 1
  ends 0 scenario 'expect.no-quorum = "all"'
}
