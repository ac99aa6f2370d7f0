//! The built-in health checks against the real servers.

use testkit::own_machine::run_cluster;

/// `isolate ROLE` cuts that node off, and waits until it has lost its quorum while the other two have a leader.
const ISOLATE: &str = r#"
isolate() {
  cut=$(playdead partition --nodes nodes.toml --isolate "$1" --json | jq -r '.groups[0][0]')
  local healthy="n1:yes/yes n2:yes/yes n3:yes/yes"
  becomes "${healthy/$cut:yes\/yes/$cut:yes/no} .*leader:n[^u${cut#n}]"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
}
hosts 4
"#;

#[track_caller]
fn run(script: &str) {
    run_cluster(&[include_str!("rig/systems.sh"), ISOLATE, script].concat());
}

#[test]
fn consul_servers_vote_and_a_client_agent_does_not() {
    run(r#"
start_consul; nodes 4 'check = "consul"'
becomes "n1:yes/yes n2:yes/yes n3:yes/yes n4:yes/yes leader:n[123]"
ip netns exec "$(leader)" consul info | grep -q "leader = true"
ends 0 playdead quorum --nodes nodes.toml --wait 60s; says "n4 (non-voter)" "reaches 2 of 2"
isolate leader
signal STOP "${cut#n}"; becomes "$cut:no/no"
"#);
}

#[test]
fn nats_has_the_quorum_of_its_jetstream_servers() {
    run(r#"
start_nats; nodes 4 'check = "nats"'
becomes "n1:yes/yes n2:yes/yes n3:yes/yes n4:yes/unknown leader:n[123]"
[ "$(curl -s 10.0.0.1:8222/jsz | jq -r .meta_cluster.leader)" = "$(leader | sed s/n/nats/)" ]
ends 0 playdead quorum --nodes nodes.toml --wait 60s; says "n4 (non-voter)" "JetStream is disabled"
isolate leader
"#);
}

/// nats-server 2.9 responds like this for the rest of its life if it was queried while it started.
#[test]
fn a_nats_server_that_omits_its_jetstream_configuration_is_a_voter() {
    run(r#"
mkdir /run/pages
echo '{"server_name":"nats1","jetstream":{"stats":{}}}' >/run/pages/varz
echo '{"status":"ok"}' >/run/pages/healthz
echo '{"meta_cluster":{"leader":"nats1"}}' >/run/pages/jsz
spawn 1 http python3 -m http.server --directory /run/pages 8222
nodes 1 'check = "nats"'
becomes "n1:yes/yes leader:n1"
"#);
}

#[test]
fn the_leader_of_redis_sentinel_is_the_node_of_the_master() {
    run(r#"
start_sentinel; nodes 3 'check = "redis-sentinel"'
knows_both_others() { redis-cli -h "10.0.0.$1" -p 26379 info sentinel | grep -q slaves=2,sentinels=3; }
for i in 1 2 3; do eventually knows_both_others $i; done
becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n1"
isolate leader
ip netns exec "$(leader)" redis-cli info replication | grep -q role:master

redis-cli -h 10.0.0.1 -p 26379 sentinel monitor second 10.0.0.1 6380 1
becomes "n1:yes/unknown"; grep -q "set master-name" /run/health.json
nodes 1 'check = "redis-sentinel", master-name = "typo"'; becomes "n1:yes/unknown"
nodes 1 'check = "redis-sentinel", master-name = "mymaster"'; becomes "n1:yes/no"
redis-cli -h 10.0.0.1 -p 26379 acl setuser default '>secret'
becomes "n1:yes/unknown"; grep -q REDISCLI_AUTH /run/health.json
export REDISCLI_AUTH=secret; becomes "n1:yes/no"
"#);
}

#[test]
fn patroni_members_need_the_dcs_and_the_primary() {
    run(r#"
start_patroni; nodes 3 'check = "patroni"'
has_members() { curl -s 10.0.0.1:8008/cluster | jq -en "[input.members[] | select($2)] | length == $1"; }
eventually has_members 1 '.role == "leader" and .state == "running"'
eventually has_members 2 '.lag == 0'
becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n[123]"
[ "$(ip netns exec "$(leader)" psql -h 127.0.0.1 -U postgres -Atc 'select pg_is_in_recovery()')" = f ]
isolate a-follower
playdead heal --nodes nodes.toml
becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n[123]"
isolate leader
"#);
}

#[test]
fn a_read_only_zookeeper_has_no_quorum_and_an_observer_no_vote() {
    run(r#"
start_zookeeper; nodes 3 'check = "zookeeper"'
becomes "n1:yes/yes n2:yes/yes n3:yes/yes"
ends 0 playdead quorum --nodes nodes.toml --timeout 60s; says "n3 (non-voter)" "reaches 1 of 1"
signal KILL 2
is_read_only() { playdead quorum --nodes nodes.toml | grep -q "^n1 .*no: the server is in read-only mode"; }
eventually is_read_only
signal STOP 1; becomes "n1:no/no"
"#);
}
