#!/usr/bin/env bash
# `playdead drill --etcd` on clusters that are set up like real ones, and have other clients.

source "$TESTS/kit/src/etcd_drill.sh"

brief=(--down 7s --max-gap 5s --every 500ms)
url=--etcd=etcd://10.0.0.1:2379

has_watches() { curl -s "$1:2379/metrics" | grep -x "etcd_debugging_mvcc_watcher_total $2"; }

start_lasting_watch_on_m1() {
  daemon lasting.log etcdctl --endpoints 10.0.0.1:2379 watch foreign
  eventually has_watches 10.0.0.1 1
}

keep_replacing_a_watch_on_m2() {
  ETCD_ENDPOINTS=10.0.0.2:2379 daemon replaced.log python3 -c 'import agent; agent.Agent(None, 1).watch_config()'
  eventually has_watches 10.0.0.2 1
}

# tier: slow
test_a_members_loopback_address_fails_with_it_and_an_unknown_address_is_untested() {
  start_cluster
  on_member=(--etcd=etcd://127.0.0.1:2379 --netns n1 "${brief[@]}" --request ./works.sh)
  drill 3 "${on_member[@]}" --kinds dead-host -- ./variants.py WatchesLoopback
  holds '.rounds[1] | .members == ["m1"] and .result == "failed"'
  drill 0 "${on_member[@]}" --kinds dead-process -- sh -c 'ETCD_ENDPOINTS=127.0.0.1:2379,$ETCD_ENDPOINTS exec ./agent.py'
  not grep -e --connects-to -e 'known gap' drill.log drill.json

  ip -n n2 addr add 10.0.0.102/24 dev eth0
  drill 3 "${on_member[@]}" --kinds dead-host -- env PINNED=10.0.0.102:2379 ./variants.py PinsQuietWatch
  holds '.rounds[1] | .code == "unknown-address" and (.reasons[0] | test("10.0.0.102:2379"))'
}

# tier: slow
test_a_service_on_a_members_host_reaches_every_member_while_one_has_no_quorum() {
  start_cluster
  options=(--etcd --nodes nodes.toml --every 500ms --kinds no-quorum --request ./works.sh)
  drill 3 "${options[@]}" --down 7s --netns n2 -- ./agent.py --defect no-leader-requirement
  holds '.rounds[1] | .members == ["n1"] and .result == "failed"'
  drill 0 "${options[@]}" --down 9s --netns n1 -- ./agent.py
}

# tier: slow
test_another_clients_watch_does_not_count_for_a_service_that_drill_starts() {
  start_cluster
  start_lasting_watch_on_m1
  # With a URL, drill calls sudo itself. It cannot do that for the private cluster.
  source "$TESTS/kit/src/sudo.sh"
  ends 0 as_tester playdead drill $url --down 7s --every 500ms --kinds dead-host,flap-host --request ./works.sh -- \
    ./variants.py KeepsConnection
  ends 4 as_tester playdead drill --etcd --request ./works.sh -- ./agent.py
  says sudo
  has_no_rules

  keep_replacing_a_watch_on_m2
  drill 3 $url --down 9s --max-gap 7s --every 500ms --kinds dead-host --request ./works.sh -- \
    env PINNED=10.0.0.1:2379 ./variants.py PinsQuietWatch
  holds '.rounds[1].code == "watches-missing"'
}

# tier: slow
test_another_clients_watch_does_not_count_for_a_running_service() {
  start_cluster
  start_lasting_watch_on_m1
  export ETCD_ENDPOINTS=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
  daemon sound.log ./variants.py KeepsConnection
  drill 0 $url "${brief[@]}" --kinds dead-process --request ./works.sh --scope "pid:$daemon_pid"
  not grep -e --connects-to -e 'known gap' drill.log drill.json
  kill "$daemon_pid"

  daemon pinned.log env PINNED=10.0.0.1:2379 ./variants.py PinsQuietWatch
  eventually has_watches 10.0.0.1 2
  drill 3 $url "${brief[@]}" --kinds dead-process --request ./works.sh --scope "pid:$daemon_pid"
  holds '.rounds[1].code == "watches-missing"'
}

# Debian 13's gateway reports a missing leader in another form than Debian 12's.
# tier: slow
test_a_learner_in_a_nodes_file_is_not_an_endpoint() {
  PATH=$REPOSITORY/target/tools/etcd-trixie:$PATH
  etcd --version | grep 'Version: 3.5'
  hosts 4
  nodes 4 'check = "etcd"'
  for i in 1 2 3; do start_etcd $i 3 --strict-reconfig-check=false; done
  add_learner 4
  start_etcd 4 4 --initial-cluster-state existing
  becomes "n4:yes/unknown"
  drill 0 --etcd --nodes nodes.toml --down 9s --every 500ms --kinds no-quorum --request ./works.sh -- \
    sh -c 'echo $ETCD_ENDPOINTS >/run/endpoints; exec ./agent.py'
  [ "$(cat /run/endpoints)" = 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379 ]
}

# One member as in k3s, which has HTTP on its own port. Its certificate has only host names.
start_member_with_tls() {
  hosts 1
  echo "10.0.0.1 db.test" >hosts
  mount --bind hosts /etc/hosts
  local key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
  openssl req -x509 "${key[@]}" -keyout ca.key -subj /CN=ca -out ca.crt
  openssl req "${key[@]}" -keyout db.key -subj /CN=db |
    openssl x509 -req -CA ca.crt -CAkey ca.key -out db.crt -extfile <(echo subjectAltName=DNS:db.test,DNS:n1)
  PATH=$REPOSITORY/target/tools/etcd-trixie:$PATH
  start_etcd 1 1 --listen-client-urls https://0.0.0.0:2379 --advertise-client-urls https://db.test:2379 \
    --listen-client-http-urls https://0.0.0.0:2382 \
    --cert-file db.crt --key-file db.key --trusted-ca-file ca.crt --client-cert-auth
  tls=(--cacert ca.crt --cert db.crt --key db.key)
  becomes m1:yes/yes etcd://db.test:2382 "${tls[@]}"
  outage=(--down 3s --max-gap 2s --notice-within 3s --recover-within 10s --every 500ms --kinds all-refused "${tls[@]}")
}

# tier: slow
test_etcdctl_gets_the_certificates_the_certified_name_and_the_grpc_port() {
  start_member_with_tls
  nodes 1 'check = "etcd", client-port = 2382'
  drill 0 --etcd --nodes nodes.toml "${outage[@]}" --request 'cd /; etcdctl put key value' -- etcdctl watch key

  # --always relies on the variables, and the other scripts pass their own certificates.
  ctl="etcdctl ${tls[*]}"
  drill 0 --etcd=etcd://db.test:2382 "${outage[@]}" --setup "$ctl put a b" --request "$ctl put key value" \
    --when-alone "$ctl get a" --always 'cd /; etcdctl get a && echo $ETCDCTL_ENDPOINTS >/run/endpoints' -- \
    etcdctl "${tls[@]}" watch key
  [ "$(cat /run/endpoints)" = db.test:2379 ]
}

# tier: slow
test_scripts_that_pass_their_own_certificates_and_hide_their_errors_keep_working() {
  start_member_with_tls
  ctl="etcdctl ${tls[*]}"
  drill 0 --etcd=etcd://db.test:2382 "${outage[@]}" --request "$ctl put key value 2>/dev/null" -- \
    sh -c "exec $ctl watch key 2>/dev/null"
  grep -q 'without ETCDCTL_CACERT' drill.log
}
