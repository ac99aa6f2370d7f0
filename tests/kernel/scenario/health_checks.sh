#!/usr/bin/env bash
# Verdicts of the generic health checks and of scenarios. "Could not check" must never pass.

source "$TESTS/kit/src/cluster.sh"

test_a_claim_that_a_check_can_never_answer_is_rejected_before_the_run() {
  source "$TESTS/kernel/scenario/helpers.sh"
  nodes 2 'check = "tcp", client-port = 8080'
  rejected() {
    ends 2 scenario 'run.command = "touch started"' "$1"
    says "$2"
    [ ! -e started ]
  }
  for step in 'expect.no-quorum = "all"' 'expect.quorum = "n1"' 'wait.steady = "1s"'; do
    rejected "$step" "the health check of node n1 cannot detect a quorum"
  done
  for step in 'expect.not-leader = "n1"' 'partition = "--isolate leader"' 'pick = { as = "x", of = "a-follower" }'; do
    rejected "$step" "cannot detect the leader"
  done
  rejected 'expect.not-able = "all"' "has no peer-port"
  ends 2 playdead quorum --nodes nodes.toml --wait 1h
  says "cannot detect a quorum"
  ends 0 playdead quorum --nodes nodes.toml
  says "quorum unknown"
  echo 'nodes.n3 = { addresses = ["10.0.0.3"], check = "etcd" }' >>nodes.toml
  rejected 'expect.not-live = "n3"' "n3 has only addresses"
  echo 'nodes.typo = { netns = "n9", check = "etcd" }' >>nodes.toml
  ends 1 scenario 'expect.not-live = "typo"'
  says "node typo"
}

# tier: slow
test_a_check_that_cannot_be_made_satisfies_neither_a_claim_nor_its_opposite() {
  source "$TESTS/kernel/scenario/helpers.sh"
  neither() {
    ends 3 scenario "expect.$1 = 'all'" "expect.$2 = 'all'"
    [ "$(grep -c "^FAILED step.*cannot tell whether.*$3" <<<"$said")" = 2 ] || fail "$said"
  }
  nodes 1 'check.http = "/typo", client-port = 8080'
  echo 'telemetry.patience = "60s"' >>nodes.toml
  neither quorum no-quorum "/typo returned 404"
  nodes 1 'check.command = "no-such-program"'
  echo 'telemetry.patience = "60s"' >>nodes.toml
  neither quorum no-quorum "not found"

  # The login works for the clean-up before the run, and then breaks.
  printf '#!/bin/sh\nrm works 2>/dev/null && exec ip netns exec n1 "$@"\necho no route to host >&2; exit 255\n' >login
  chmod +x login
  echo 'nodes.n1 = { via = "./login", addresses = ["10.0.0.1"], check.http = "/", client-port = 8080, peer-port = 1 }' >nodes.toml
  for claims in "quorum no-quorum" "live not-live" "able not-able"; do
    touch works
    neither $claims "no route to host"
  done
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
  says "unknown: ./login: no route to host"
}

test_an_http_check_follows_redirects_only_on_the_same_node() {
  source "$TESTS/kernel/scenario/helpers.sh"
  nodes 2 'check.http = "/health", client-port = 8080'
  routes 1 "/health 307 http://10.0.0.2:8080/health"
  routes 2 "/health 301 /health/" "/health/ 302 http://10.0.0.2:8080/ok" "/ok 200"
  becomes "n1:yes/unknown n2:yes/yes"
  grep -q "returned 307 (redirect to http://10.0.0.2:8080/health)" /run/health.json
}

# tier: slow
test_a_stopped_or_hung_process_is_not_live() {
  source "$TESTS/kernel/scenario/helpers.sh"
  for check in 'check = "tcp"' 'check.command = "true"' 'check.http = "/"'; do
    nodes 2 "$check, client-port = 8080, peer-port = 8080"
    both_views="--nodes nodes.toml --from n2"
    becomes "n1:yes/\w+ n1:yes/" $both_views
    signal STOP 1
    becomes "n1:no/\w+ n1:no/\w+ n2:yes" $both_views
    signal CONT 1
  done
  nodes 2 'check = "tcp", client-port = 8080'
  playdead hung-process 10.0.0.1:8080 --netns n1
  becomes "n1:no/\w+ n1:no/\w+ n2:yes" $both_views
  playdead heal --no-require-hits --netns n1

  spawn 1 mute /usr/bin/python3 -c 'import socket; s = socket.create_server(("", 9)); held = list(iter(s.accept, None))'
  nodes 1 'check = "tcp", client-port = 9'
  becomes "n1:yes/unknown"
}

# tier: slow
test_a_udp_server_is_not_known_to_be_down_until_its_port_is_closed() {
  hosts 2
  for i in 1 2; do
    spawn $i udp python3 -c 'import socket, time; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(("", 5405)); time.sleep(600)'
    eventually ip netns exec n$i grep -qi ':151d ' /proc/net/udp
  done
  for check in 'check.command = "true"' 'check = "tcp"'; do
    nodes 2 "$check, client-port = 5405, peer-port = 5405"
    ends 3 scenario 'expect.not-live = "n1"' 'expect = { not-live = "n1", from = "n2" }' 'expect.not-able = "n1"'
    [ "$(grep -c "^FAILED step.*cannot tell whether" <<<"$said")" = 3 ] || fail "$said"
    says "open only for UDP"
  done
  sed '1s/netns = "n1"/via = "ip netns exec n1", addresses = ["10.0.0.1"]/' nodes.toml >remote.toml
  becomes "^n1:unknown/unknown n1:unknown/unknown " --nodes remote.toml --from n2
  signal KILL 1
  ends 0 scenario 'wait.not-live = "n1"'

  # The TCP port decides if there is one.
  spawn 2 http python3 -m http.server 5405
  becomes "n2:yes/"
  playdead dead-process 10.0.0.2:5405 --proto tcp --netns n2
  becomes "n2:no/"
}

# tier: slow
test_an_http_check_has_separate_questions() {
  source "$TESTS/kernel/scenario/helpers.sh"
  nodes 2 'check.http = { live = "/live", quorum = "/ready", leader = "/leader" }, client-port = 8080'
  routes 1 "/live 200" "/ready 200" "/leader 503"
  routes 2 "/live 200" "/ready 200" "/leader 200"
  becomes "n1:yes/yes n2:yes/yes leader:n2"
  ends 0 playdead partition --nodes nodes.toml --isolate leader --dry-run --json
  says '"groups":[["n2"],["n1"]]'
  routes 1 "/live 500" "/ready 503"
  routes 2 "/live 200" "/ready 503" "/leader 200"
  becomes "n1:no/no n2:yes/no leader:null"

  routes 1 "/live 200" "/ready 200" "/leader 404"
  becomes "n1:yes/unknown"

  routes 1 "/live 200" "/ready 200" "/leader 200"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
  sed -i '/n2/s/8080/8080, voter = false/' nodes.toml
  ends 0 playdead quorum --nodes nodes.toml --wait 60s
  says "n2 (non-voter)"
}

# Neither Debian nor conda-forge has CockroachDB, so a server with its documented status codes stands in.
# tier: slow
test_cockroachdb_is_checked_by_its_documented_responses() {
  source "$TESTS/kernel/scenario/helpers.sh"
  nodes 2 'check = "cockroachdb"'
  routes 1 "/health 200" "/health?ready=1 200"
  routes 2 "/health 200" "/health?ready=1 503"
  becomes "n1:yes/yes n2:yes/no leader:null"
  signal KILL 2
  becomes "n1:yes/yes n2:no/no"
  ends 2 playdead partition --nodes nodes.toml --isolate leader
  says "cannot detect the leader"
}

# tier: slow
test_a_storm_on_tcp_checks_waits_for_liveness() {
  source "$TESTS/kernel/scenario/helpers.sh"
  nodes 2 'check = "tcp", client-port = 8080'
  storm="playdead storm --nodes nodes.toml --every 500ms --for 2s --no-require-hits"
  ends 0 $storm --quiet-end 60s
  ends 3 $storm --quiet-end 100ms --privileged -- sh -c "kill -KILL $(cat /run/n2.pid); sleep 1"
  says "FAILED step" "n2 is not live"
}

# tier: slow
test_a_storm_injects_every_kind_of_fault() {
  source "$TESTS/kernel/scenario/helpers.sh"
  nodes 2 'check = "tcp", client-port = 8080, commands = { kill = "echo kill >>calls; control-server kill", start = "echo start >>calls; control-server start" }'
  # A storm skips a fault that is overdue, so the command ends it after the first one.
  for kind in dead-host dead-process hung-process unreachable lossy rebooted hush; do
    ends 0 playdead storm --nodes nodes.toml --kinds $kind --every 200ms --for 60s --quiet-end 60s --out $kind \
      --no-require-hits -- \
      sh -c "until grep -q '\"event\":\"healed\"' $kind/events.jsonl; do sleep 0.05; done"
    grep -q "playdead 1 $kind" $kind/rules/*.nft
  done
  [ "$(head -n 2 calls | xargs)" = "kill start" ]
  nodes 2 'check.command = "true"'
  ends 2 playdead storm --nodes nodes.toml --kinds dead-process
  says "needs a port"
  nodes 2 'check = "tcp", client-port = 8080'
  ends 2 playdead storm --nodes nodes.toml --kinds hush
  says "has no kill command"
}

# tier: slow
test_the_hits_of_a_flapping_fault_are_known_during_and_after_it() {
  source "$TESTS/kernel/scenario/helpers.sh"
  nodes 2
  ends 0 scenario 'flap = "dead-host n2 --node n1 --down 1h --up 1s --name long"' \
    'wait = { command = "ping -c 1 -W 0.2 n2", node = "n1", exit = 1 }' 'expect.hits = "long"' \
    'heal = "long"' 'expect.hits = "long"' \
    'flap = "dead-host 10.0.0.9 --node n1 --down 10ms --up 10ms --cycles 1 --name short"' \
    'wait = { command = "! nft list tables | grep short", node = "n1" }' 'expect = { hits = "short", at-most = 0 }'
}

test_junit_is_green_only_for_a_run_that_passed() {
  hosts 1
  nodes 1
  junit() {
    rm -rf out
    echo "$2" >s.toml
    ends "$1" playdead run s.toml --nodes nodes.toml --out out
    said=$(cat out/junit.xml)
  }
  junit 0 'steps = [{ sleep = "0s" }]'
  says 'failures="0" errors="0"'
  junit 137 'steps = [{ sleep = "0s" }, { run.command = "kill -9 $PPID" }]'
  says 'errors="1"' "the run did not finish"
  junit 3 'steps = [{ fault = "dead-host 10.0.0.9 --node n1" }]'
  says 'failures="1"' "matched no packet"
  junit 3 'steps = [{ run = { command = "true", output = "x", background = true } }]'
  says 'failures="1"'
  junit 3 'steps = [{ expect.command = "false" }]'
  says 'failures="1"'
}

test_verbose_logs_go_to_stderr_only() {
  hosts 1
  playdead -v --json dead-host 10.0.0.9 --netns n1 --name x 2>log | jq -en 'input.name == "x"'
  grep -q "committed x in n1" log
  ends 0 playdead heal --netns n1 --no-require-hits
  [ "$said" = "healed x in n1" ]
}

# tier: slow
test_a_cluster_with_no_leader_or_two_is_not_steady() {
  source "$TESTS/kernel/scenario/helpers.sh"
  nodes 2 'check.http = { quorum = "/", leader = "/leader" }, client-port = 8080'
  for status in 200 503; do
    for i in 1 2; do routes $i "/ 200" "/leader $status"; done
    ends 3 scenario 'wait = { steady = "10ms", within = "2s" }'
    says "no known leader"
  done
  routes 1 "/ 200" "/leader 200"
  ends 0 scenario 'wait.steady = "10ms"'
}

# tier: slow
test_a_member_with_only_addresses_is_healthy_or_unknown() {
  source "$TESTS/kernel/scenario/helpers.sh"
  nodes 1 'check.http = "/", client-port = 8080'
  echo 'nodes.n2 = { addresses = ["10.0.0.2"], check.http = "/", client-port = 8080 }' >>nodes.toml
  ends 0 playdead quorum --nodes nodes.toml --wait 60s
  ends 0 scenario 'wait.steady = "10ms"'
  signal KILL 2
  becomes "n1:yes/yes n2:unknown/unknown"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
  says 'only `addresses`'
}

test_a_remote_check_command_answers_only_if_its_login_works() {
  hosts 1
  printf '#!/bin/sh\n[ "$1" = sh ] && [ -e broken ] && read -r _ && exit 1\nexec ip netns exec n1 "$@"\n' >login
  chmod +x login
  echo 'nodes.n1 = { via = "./login", check.command = "test -e healthy" }' >nodes.toml
  becomes "n1:unknown/no"
  touch healthy
  becomes "n1:unknown/yes"
  touch broken
  becomes "n1:unknown/unknown"
  grep -q "did not start the check command" /run/health.json
}

test_a_rolling_restart_stops_nodes_whose_liveness_is_unknown() {
  hosts 2
  nodes 2 'check.command = "test ! -e down", commands = { stop = "echo stop >>calls; touch down", start = "echo start >>calls; rm down" }'
  echo 'telemetry.patience = "60s"' >>nodes.toml
  ends 0 scenario 'restart = { nodes = "all", ready = "quorum" }'
  [ "$(xargs <calls)" = "stop start stop start" ]
}
