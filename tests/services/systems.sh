#!/usr/bin/env bash
# The built-in health checks against the real servers.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/services/rig/systems.sh"

# `isolate ROLE` cuts that node off, and waits until it has lost its quorum while the other two have a leader.
isolate() {
  cut=$(playdead partition --nodes nodes.toml --isolate "$1" --json | jq -r '.groups[0][0]')
  local healthy="n1:yes/yes n2:yes/yes n3:yes/yes"
  becomes "${healthy/$cut:yes\/yes/$cut:yes/no} .*leader:n[^u${cut#n}]"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
}
hosts 4

test_consul_servers_vote_and_a_client_agent_does_not() {
  start_consul
  nodes 4 'check = "consul"'
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes n4:yes/yes leader:n[123]"
  ip netns exec "$(leader)" consul info | grep "leader = true" >/dev/null
  ends 0 playdead quorum --nodes nodes.toml --wait 60s
  says "n4 (non-voter)" "reaches 2 of 2"

  # The background checks of a scenario ask only for the leader.
  # With the default snapshot length, the buffer of tcpdump holds only 16 packets.
  ip netns exec n1 tcpdump -Aqlni lo --immediate-mode -s 1024 port 8500 >requests 2>tcpdump.log &
  eventually grep -q listening tcpdump.log
  {
    echo 'steps = [{ sleep = "1ms" }]'
    cat nodes.toml
  } >scenario.toml
  playdead run scenario.toml --out out
  jq -es 'map(select(.event == "member") | "\(.state)/\(.evidence)") | .[:4]
  == ["quorum/passive", "quorum/passive", "quorum/passive", "live/passive"]' out/events.jsonl
  eventually grep -q "GET /v1/status/leader" requests
  kill $!
  [ "$(grep -c consistent requests)" = 0 ]
  isolate leader
  signal STOP "${cut#n}"
  becomes "$cut:no/no"
}

test_consul_with_acls_has_the_same_voters_with_and_without_a_token() {
  source "$TESTS/kit/src/sudo.sh"
  # Without a cached token, an isolated client agent blocks every API request.
  start_consul -hcl 'acl { enabled = true, default_policy = "deny", token_ttl = "1ms", tokens { master = "s3cret" } }'
  for i in 1 2 3 4; do echo "nodes.n$i = { via = 'ip netns exec n$i', check = 'consul' }"; done >remote.toml
  nodes 4 'check = "consul"'
  has_three_voters() {
    ends 0 "$@" --wait 60s --timeout 10s
    says "n4 (non-voter)" "reaches 2 of 2"
    [[ $said != *s3cret* ]]
  }
  # Only a valid token shows the term.
  has_term() { "$@" --json | jq -en 'input.quorum.term > 0'; }
  for command in "$PLAYDEAD quorum --nodes "{nodes,remote}.toml "as_tester $PLAYDEAD quorum --nodes nodes.toml"; do
    has_three_voters $command
    [[ $said != *", term "* ]]
    CONSUL_HTTP_TOKEN=wrong has_three_voters $command
    CONSUL_HTTP_TOKEN=s3cret eventually has_term $command
    CONSUL_HTTP_TOKEN=s3cret has_three_voters $command -v
  done

  serve_pages 4 8080
  page health 200 ok
  {
    cat nodes.toml
    echo 'nodes.web = { netns = "n4", check = { http = "/health" }, client-port = 8080 }'
  } >web.toml
  CONSUL_HTTP_TOKEN=s3cret becomes web:yes/yes --nodes web.toml
  [[ $(cat /run/headers) = *10.0.0.4:8080* && $(cat /run/headers) != *s3cret* ]]

  playdead partition --nodes nodes.toml --isolate n4
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes n4:yes/no"
}

test_nats_has_the_quorum_of_its_jetstream_servers() {
  start_nats
  nodes 4 'check = "nats"'
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes n4:yes/unknown leader:n[123]"
  [ "$(curl -s 10.0.0.1:8222/jsz | jq -r .meta_cluster.leader)" = "$(leader | sed s/n/nats/)" ]
  ends 0 playdead quorum --nodes nodes.toml --wait 60s
  says "n4 (non-voter)" "JetStream is disabled"
  isolate leader
}

test_a_nats_stream_without_a_leader_does_not_affect_the_quorum() {
  start_nats
  nodes 3 'check = "nats"'
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes"
  creates_stream() {
    nats_request '$JS.API.STREAM.CREATE.s' '{"name":"s","num_replicas":2}' | tee stream.json | jq -en input.cluster.leader
  }
  eventually creates_stream
  first=$(jq -r '.cluster.leader[4:]' stream.json) second=$(jq -r '.cluster.replicas[0].name[4:]' stream.json)
  signal KILL "$first"
  reports_the_stream() { curl -s "10.0.0.$second:8222/healthz" | grep "JetStream stream" >/dev/null; }
  # If the killed server also led the meta group, /healthz reports that election for a while instead.
  has_quorum_meanwhile() { reports_the_stream && health_matches "n$second:yes/yes" && reports_the_stream; }
  eventually has_quorum_meanwhile
}

# These are the responses of nats-server 2.15.1.
test_a_current_nats_server_is_asked_only_about_its_meta_group() {
  serve_pages 1 8222
  nodes 1 'check = "nats"'
  page varz 200 '{"server_name":"nats1","version":"2.15.1","jetstream":{"config":{},"stats":{}}}'
  page jsz 200 '{"meta_cluster":{"leader":"nats1"}}'
  page healthz 503 '{"status":"unavailable"}'
  for query in js-server-only js-meta-only; do page "healthz?$query=true" 200 '{"status":"ok"}'; done
  becomes "n1:yes/yes leader:n1"
  page "healthz?js-meta-only=true" 503 '{"status":"unavailable"}'
  becomes "n1:yes/no"
}

# nats-server 2.9 responds like this for the rest of its life if it was queried while it started.
test_a_nats_server_that_omits_its_jetstream_configuration_is_a_voter() {
  serve_pages 1 8222
  page varz 200 '{"server_name":"nats1","version":"2.9.10","jetstream":{"stats":{}}}'
  page "healthz?js-server-only=true" 200 '{"status":"ok"}'
  page jsz 200 '{"meta_cluster":{"leader":"nats1"}}'
  nodes 1 'check = "nats"'
  becomes "n1:yes/yes leader:n1"
}

test_the_leader_of_redis_sentinel_is_the_node_of_the_master() {
  start_sentinel
  nodes 3 'check = "redis-sentinel"'
  for i in 1 2 3; do eventually knows_both_others $i; done
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n1"
  isolate leader
  ip netns exec "$(leader)" redis-cli info replication | grep role:master >/dev/null

  redis-cli -h 10.0.0.1 -p 26379 sentinel monitor second 10.0.0.1 6380 1
  becomes "n1:yes/unknown"
  grep -q "set master-name" /run/health.json
  nodes 1 'check = "redis-sentinel", master-name = "typo"'
  becomes "n1:yes/unknown"
  nodes 1 'check = "redis-sentinel", master-name = "mymaster"'
  becomes "n1:yes/no"
  redis-cli -h 10.0.0.1 -p 26379 acl setuser default '>secret'
  becomes "n1:yes/unknown"
  grep -q REDISCLI_AUTH /run/health.json
  REDISCLI_AUTH=secret becomes "n1:yes/no"
  REDISCLI_AUTH='' VALKEYCLI_AUTH=secret becomes "n1:yes/no"
  VALKEYCLI_AUTH=wrong becomes "n1:yes/unknown"
  grep -q "rejected the password" /run/health.json
}

test_sentinels_without_a_working_master_have_no_quorum() {
  start_sentinel
  nodes 3 'check = "redis-sentinel"'
  for i in 1 2 3; do eventually knows_both_others $i; done
  # The sentinels must not be the ones to notice.
  set_down_after() { for i in 1 2 3; do redis-cli -h 10.0.0.$i -p 26379 sentinel set mymaster down-after-milliseconds "$1"; done; }
  set_down_after 600000
  ends 0 playdead quorum --nodes nodes.toml --wait 60s
  master=$(redis-cli -h 10.0.0.1 info server | sed -n 's/^process_id:\([0-9]*\).*/\1/p')
  kill -STOP "$master"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
  kill -CONT "$master"
  ends 0 playdead quorum --nodes nodes.toml --wait 60s

  for i in 3 2 1; do redis-cli -h 10.0.0.$i shutdown nosave; done
  ends 3 playdead quorum --nodes nodes.toml --wait 1s
  ends 3 scenario 'expect.quorum = "n2"'
  playdead session <<<'{"do":"quorum","members":[{"netns":"n1"}],"check":"redis-sentinel","wait":"1ms"}' >reply
  jq -e '[.. | .code? | numbers] == [3]' reply
  set_down_after 100
  becomes "n1:yes/no n2:yes/no n3:yes/no leader:null"
  grep -q "the master is down" /run/health.json
}

test_the_host_name_of_a_redis_master_is_resolved_where_the_sentinel_runs() {
  mount -t tmpfs tmpfs /etc/netns
  # Debian maps a host's own name to 127.0.1.1.
  for i in 1 2 3; do
    mkdir /etc/netns/n$i
    printf '10.0.0.%s db%s\n' 1 1 2 2 3 3 | sed "s/^10.0.0.$i/127.0.1.1/" >/etc/netns/n$i/hosts
  done
  start_sentinel db
  nodes 3 'check = "redis-sentinel"'
  for i in 1 2 3; do eventually knows_both_others $i; done
  redis-cli -h 10.0.0.2 -p 26379 sentinel get-master-addr-by-name mymaster | grep -x db1 >/dev/null
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n1"
  becomes "leader:n1" --nodes nodes.toml --from n2
  echo 'nodes.n1 = { via = "ip netns exec n1", addresses = ["10.0.0.1"], check = "redis-sentinel" }' >remote.toml
  becomes "n1:yes/yes leader:n1" --nodes remote.toml
  isolate leader
  ip netns exec "$(leader)" redis-cli info replication | grep role:master >/dev/null
}

test_patroni_members_need_the_dcs_and_the_primary() {
  start_patroni
  nodes 3 'check = "patroni"'
  has_members() { curl -s 10.0.0.1:8008/cluster | jq -en "[input.members[] | select($2)] | length == $1"; }
  eventually has_members 1 '.role == "leader" and .state == "running"'
  eventually has_members 2 '.lag == 0'
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n[123]"
  [ "$(ip netns exec "$(leader)" psql -h 127.0.0.1 -U postgres -Atc 'select pg_is_in_recovery()')" = f ]
  isolate a-follower
  playdead heal --no-require-hits --nodes nodes.toml
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n[123]"

  reports() { curl -s "10.0.0.${1#n}:8008/patroni" | jq -en "input | $2"; }
  settings=/run/patroni${cut#n}/data/postgresql.auto.conf
  echo invalid >>"$settings"
  kill -INT "$(head -1 "${settings%/*}/postmaster.pid")"
  eventually reports "$cut" '.state == "start failed"'
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms --timeout 10s
  says "the state of PostgreSQL is"
  : >"$settings"
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n[123]"

  primary=$(leader)
  set_failsafe_mode() { curl -sf -X PATCH -d "{\"failsafe_mode\": $1}" 10.0.0.1:8008/config; }
  lists_all_members() { curl -s "10.0.0.${primary#n}:8008/failsafe" | jq -en 'input | length == 3'; }
  set_failsafe_mode true
  eventually lists_all_members
  # shellcheck disable=SC2046 # One argument per word.
  kill -STOP $(cat /run/etcd?.pid)
  for i in 1 2 3; do eventually reports $i '.failsafe_mode_is_active and .cluster_unlocked'; done
  ip netns exec "$primary" psql -h 127.0.0.1 -U postgres -c 'create table written ()'
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:$primary"
  ends 3 scenario 'expect.no-quorum = "all"'
  says "has a quorum"
  # shellcheck disable=SC2046 # One argument per word.
  kill -CONT $(cat /run/etcd?.pid)
  eventually set_failsafe_mode false
  for i in 1 2 3; do eventually reports $i '.cluster_unlocked | not'; done
  isolate leader
}

test_a_patroni_replica_must_replicate() {
  start_patroni
  nodes 3 'check = "patroni"'
  is_healthy() { ends 0 playdead quorum --nodes nodes.toml --wait "${DEADLINE}s"; }
  DEADLINE=$((3 * DEADLINE)) is_healthy
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n[123]"
  primary=$(leader)
  replica=n$((${primary#n} % 3 + 1))
  sql() { ip netns exec "$1" psql -h 127.0.0.1 -U postgres -Atc "$2"; }
  # The reason and the exit code come from one check, because the replica may change between two.
  fails_with() {
    local code=0
    said=$(playdead quorum --nodes nodes.toml --wait 1ms 2>&1) || code=$?
    grep "^$replica .*no: $1" <<<"$said" || return
    [ "$code" = 3 ] || fail "quorum exits with $code instead of 3: $said"
  }

  # A pause does not survive a restart, and Patroni may still restart a new replica.
  fails_when_paused() { sql "$replica" 'select pg_wal_replay_pause()' && fails_with "the replica has paused WAL replay"; }
  eventually fails_when_paused
  sql "$replica" 'select pg_wal_replay_resume()'
  is_healthy

  # Patroni's own port stays reachable.
  playdead dead-process "$primary:5432" --node "$replica" --nodes nodes.toml --for 1h
  eventually fails_with "the replica does not stream"
  playdead heal --no-require-hits --nodes nodes.toml
  is_healthy
  ends 0 scenario "fault = 'dead-process $primary:5432 --node $replica --no-require-hits'" "wait.no-quorum = '$replica'"
  is_healthy

  # Without a timeout, the primary keeps reporting a stream to a receiver that has stopped.
  sql "$primary" 'alter system set wal_sender_timeout = 0'
  sql "$primary" 'select pg_reload_conf()'
  receiver=$(sql "$replica" 'select pid from pg_stat_wal_receiver')
  kill -STOP "$receiver"
  sql "$primary" 'create table written (n int)'
  eventually fails_with "the replica is behind"
  kill -CONT "$receiver"

  # Replicas that follow a busy primary are always a little behind.
  echo 'insert into written values (1)' >insert.sql
  spawn "${primary#n}" load pgbench -n -h 127.0.0.1 -U postgres -f insert.sql -R 200 -T 600 postgres
  has_rows() { [ "$(sql "$replica" 'select count(*) > 0 from written')" = t ]; }
  eventually has_rows
  is_healthy
  for _ in 1 2 3 4 5; do ends 0 playdead quorum --nodes nodes.toml --wait 1ms --timeout 30s; done
}

test_a_read_only_zookeeper_has_no_quorum_and_an_observer_no_vote() {
  start_zookeeper
  nodes 3 'check = "zookeeper"'
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes"
  ends 0 playdead quorum --nodes nodes.toml --timeout 60s
  says "n3 (non-voter)" "reaches 1 of 1"
  signal KILL 2
  is_read_only() { playdead quorum --nodes nodes.toml | grep "^n1 .*no: the server is in read-only mode" >/dev/null; }
  eventually is_read_only
  signal STOP 1
  becomes "n1:no/no"
}
