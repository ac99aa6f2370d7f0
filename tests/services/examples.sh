#!/usr/bin/env bash
# The clients in `examples/` against real servers: `drill` must agree with real failures.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/services/rig/real_failures.sh"
source "$TESTS/services/rig/examples.sh"
cp -R "$REPOSITORY/examples/." .

# psycopg/psycopg2#1017
test_psycopg_hangs_despite_a_statement_timeout_until_it_has_a_deadline() {
  use_postgres
  client() { echo "./psycopg_client.py postgresql://postgres@10.0.0.$1"; }
  start_server 1
  start_server 2
  compare 1 2 "${without_timeout[@]}"
}

# tier: extra
test_a_pool_hides_hung_threads_until_each_query_has_a_deadline() {
  use_postgres
  client() { echo "./pooled_client.py postgresql://postgres@10.0.0.$1"; }
  start_server 1
  start_server 2
  compare 1 2 "${without_timeout[@]}"
  # The output alone looks healthy: no error and no long gap. Only the sockets show the hang.
  jq -e '.rounds[] | select(.kind == "forgotten") |
    .errors == 0 and .longest_gap_ms < 4000 and (.stuck | length) >= 5' \
    drill-default.json
}

# tier: extra
test_a_web_service_leaves_requests_unanswered_until_it_has_timeouts() {
  use_postgres
  request_url=http://localhost:8000/orders
  client() { echo "./web_service.py postgresql://postgres@10.0.0.$1"; }
  start_server 1
  start_server 2
  compare 1 2 "${without_timeout[@]}"
  jq -e '.rounds[1:] | all(.first_error | test("503"))' drill-fixed.json
}

# curl reports an error in time, but the service behind it still waits for the database.
# tier: extra
test_the_timeout_of_curl_does_not_hide_a_hung_web_service() {
  use_postgres
  start_server 1
  eventually is_ready 1
  spawn 4 service ./web_service.py postgresql://postgres@10.0.0.1
  eventually ip netns exec n4 curl -f -m 2 http://localhost:8000/orders
  drill curl 1 4 -- curl -f -m 2 http://localhost:8000/orders
  has_outcomes drill-curl "${without_timeout[@]}" || fail "$(cat drill-curl.{log,json})"
  [ "$(cat exit-curl)" = 3 ]
  jq -e '.rounds[1:] | all(.followed | length == 1)' drill-curl.json
}

# tier: extra
test_requests_hangs_until_it_has_a_timeout() {
  server_port=8080
  start_server() { spawn "$1" http python3 -m http.server --protocol HTTP/1.1 --directory /run/bin 8080; }
  is_ready() { curl --fail --max-time 5 "10.0.0.$1:8080"; }
  client() { echo "./requests_client.py http://10.0.0.$1:8080"; }
  start_server 1
  start_server 2
  compare 1 2 "${without_timeout[@]}"
}

# golang/go#30702
test_go_reuses_a_forgotten_http2_connection_until_it_sends_pings() {
  for source in http2_client.go http2_server.go; do
    GO111MODULE=off GOPATH=/usr/share/gocode GOFLAGS='' GOCACHE=/run/go-cache go build "$source"
  done
  server_port=8080
  start_server() { spawn "$1" http ./http2_server --listen :8080; }
  is_ready() { curl --fail --max-time 5 "10.0.0.$1:8080"; }
  client() { echo "./http2_client http://10.0.0.$1:8080"; }
  start_server 1
  start_server 2
  compare 1 2 dead-process=pass hung-process=pass dead-host=pass forgotten=recover power-cycle=pass
}

# Only followers fail, because a fault in the client's namespace causes no election.
# tier: extra
test_an_etcd_client_fails_over_from_a_silent_member_only_with_a_timeout() {
  # A follower that has just returned may lose the proposal that it forwards to the leader. etcd then fails the request
  # after 5 s plus two election timeouts, and the request itself may have been retransmitted late.
  recover_within=15
  server_port=2379
  start_server() { start_etcd "$1" 3 --pre-vote --election-timeout 2500; }
  is_ready() { etcdctl --endpoints "10.0.0.$1:2379" endpoint health; }
  for i in 1 2 3; do start_server "$i"; done
  nodes 3 'check = "etcd"'
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes leader:n[123]"
  leader=$(leader | tr -d n)
  client() { echo "./etcd_client.py 10.0.0.$1 10.0.0.$leader"; }
  compare $((leader % 3 + 1)) $(((leader + 1) % 3 + 1)) "${without_timeout[@]}"
  jq -e '.rounds[1:] | all(.failed_over and .errors == 0)' drill-fixed.json
  ends 1 grep -h '^[0-9]* error' ./*-fixed.log
}

# redis/redis-py#1137
# tier: extra
test_a_redis_subscriber_misses_a_power_cycle_until_it_sends_pings() {
  server_port=6379
  is_ready() { redis-cli -h "10.0.0.$1" ping; }
  start_server() {
    spawn "$1" redis redis-server --protected-mode no --save ''
    eventually is_ready "$1"
    ip netns exec "n$1" redis-cli -r -1 -i 0.2 publish ticks hello >/dev/null 2>&1 &
    disown
  }
  client() { echo "./redis_subscriber.py redis://10.0.0.$1"; }
  start_server 1
  start_server 2
  compare 1 2 dead-process=pass hung-process=notice dead-host=notice forgotten=notice+recover power-cycle=notice+recover
}
