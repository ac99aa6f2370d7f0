#!/usr/bin/env bash
# Verdicts on etcd clusters that are not configured like the lab.

source "$TESTS/kit/src/cluster.sh"

# Expects a healthy cluster of three, by nodes file and by URL, and isolates its leader.
isolate_the_leader() {
  nodes 3 'check = "etcd"'
  becomes "m1:yes/yes m2:yes/yes m3:yes/yes leader:m" etcd://10.0.0.1:2379
  ends 3 scenario 'wait.quorum = "all"' 'expect.no-quorum = "all"'
  says "has a quorum"
  has_two_followers() {
    playdead dead-host "etcd://10.0.0.$1:2379?followers" --dry-run --json | jq -en 'input.dry_run[0].peers | length == 2'
  }
  for i in 1 2 3; do eventually has_two_followers $i; done
  old=$(playdead partition --nodes nodes.toml --isolate leader --json | jq -r '.groups[0][0]')
  becomes "$old:yes/no .*leader:n[^u${old#n}]"
}

# Starts two of three members.
start_two_of_three_members() {
  hosts 3
  for i in 1 2; do start_etcd $i 3 --strict-reconfig-check=false; done
  becomes "m1:yes/yes m2:yes/yes m3:unknown/unknown" etcd://10.0.0.1:2379
}

# tier: slow
test_a_cluster_with_auth_has_a_quorum_with_or_without_credentials() {
  hosts 3
  for i in 1 2 3; do start_etcd $i 3 --bcrypt-cost 4; done
  ctl="etcdctl --endpoints 10.0.0.1:2379 --command-timeout 60s"
  eventually $ctl endpoint health
  $ctl user add root:secret
  $ctl user grant-role root root
  $ctl auth enable
  for credentials in "ETCDCTL_USER=root:secret" "ETCDCTL_USER=root ETCDCTL_PASSWORD=secret"; do
    ends 0 env $credentials playdead quorum -v etcd://10.0.0.1:2379 --wait 60s --timeout 60s
    says "/v3/kv/range returned 200"
    [[ $said != *secret* ]]
  done
  ends 0 env ETCDCTL_USER=root:wrong playdead quorum -v etcd://10.0.0.1:2379 --wait 60s
  says "/health?exclude"
  isolate_the_leader
}

# tier: slow
test_a_cluster_without_the_gateway_has_a_quorum() {
  hosts 3
  for i in 1 2 3; do start_etcd $i 3 --enable-grpc-gateway=false; done
  isolate_the_leader
}

test_without_the_gateway_or_a_known_peer_port_the_error_names_both_cures() {
  hosts 1
  nodes 1 'check = "etcd"'
  printf '%s\n' 'name: m1' 'data-dir: /run/m1' 'enable-grpc-gateway: false' 'initial-cluster: m1=http://10.0.0.1:7001' \
    {listen,advertise}'-client-urls: http://10.0.0.1:2379' {listen,initial-advertise}'-peer-urls: http://10.0.0.1:7001' >etcd.yaml
  spawn 1 etcd etcd --config-file etcd.yaml
  becomes "n1:yes/yes"
  for command in quorum 'dead-host --dry-run'; do
    ends 1 playdead $command etcd://10.0.0.1:2379
    says 'JSON gateway is off' 'set enable-grpc-gateway to true' --nodes
  done

  signal KILL 1
  eventually has_no_listener 1
  sed -i s/false/true/ etcd.yaml
  spawn 1 etcd etcd --config-file etcd.yaml
  becomes "m1:yes/yes" etcd://10.0.0.1:2379
}

# tier: slow
test_a_learner_does_not_count() {
  hosts 4
  nodes 4 'check = "etcd"'
  for i in 1 2 3; do start_etcd $i 3 --strict-reconfig-check=false; done
  add_learner 4
  ends 0 playdead quorum etcd://10.0.0.1:2379 --wait 60s
  says "(non-voter)"
  start_etcd 4 4 --initial-cluster-state existing
  becomes "n4:yes/unknown"
  ends 0 playdead quorum --nodes nodes.toml --wait 60s
  says "n4 (non-voter)" "reaches 2 of 2"
  ends 0 scenario 'wait = { quorum = "all", able = "all", live = "all", steady = "1ms" }'
  for seed in 1 2 3 4 5 6 7 8; do
    playdead partition --nodes nodes.toml --split majority --seed $seed --dry-run --json |
      jq -en 'input.groups | map(. - ["n4"] | length) == [2, 1] and (.[0] | index("n4"))'
  done
  signal KILL 4
  ends 0 playdead quorum --nodes nodes.toml --wait 60s
  signal KILL 3
  becomes "n3:no/no"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
}

# Prints a command that removes m3, and can be repeated. etcd may apply the request without a reply.
print_removal_of_m3() {
  local id
  id=$(etcdctl --endpoints 10.0.0.1:2379 member list | grep 10.0.0.3: | cut -d, -f1)
  echo "etcdctl --endpoints 10.0.0.1:2379 member remove $id 2>&1 | grep 'member not found'"
}

a_removed_member_does_not_count() {
  hosts 3
  nodes 3 'check = "etcd"'
  for i in 1 2 3; do start_etcd $i 3 --strict-reconfig-check=false "$@"; done
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes"
  signal KILL 3
  becomes "n1:yes/yes n2:yes/yes n3:no/no"
  ends 3 scenario 'wait = { steady = "1ms", within = "1s" }'

  ends 0 scenario "wait.command = \"$(print_removal_of_m3)\"" 'wait = { steady = "100ms", quorum = "all", able = "all", no-quorum = "n3" }'
  ends 0 scenario 'wait = { steady = "100ms", no-quorum = "n3" }'
  ends 0 playdead quorum --nodes nodes.toml --wait 60s
  says "n3 (not in the member list)" "reaches 1 of 1"
}

# tier: slow
test_a_removed_member_does_not_count_until_it_is_added_again() {
  a_removed_member_does_not_count
  # The new entry has neither the name nor the address of a node.
  add="etcdctl --endpoints 10.0.0.1:2379 member add m3 --peer-urls http://localhost:12380"
  ends 3 scenario 'wait = { steady = "1ms", no-quorum = "n3" }' "run.command = '$add'" 'expect.quorum = "all"'
  says "n3 has no quorum"
}

# tier: slow
test_a_removed_member_does_not_count_without_the_gateway() {
  a_removed_member_does_not_count --enable-grpc-gateway=false
}

# tier: slow
test_a_running_member_stops_counting_when_it_is_removed() {
  hosts 3
  nodes 3 'check = "etcd"'
  for i in 1 2 3; do start_etcd $i 3 --strict-reconfig-check=false; done
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes"
  ends 0 scenario 'wait.steady = "1ms"' 'partition = "--isolate n3"' 'wait.quorum = ["n1", "n2"]' \
    "wait.command = \"$(print_removal_of_m3)\"" 'wait = { steady = "100ms", no-quorum = "n3" }' 'expect.live = "n3"'
}

# tier: slow
test_a_member_of_another_cluster_is_not_taken_for_a_removed_one() {
  hosts 3
  nodes 3 'check = "etcd"'
  for i in 1 2; do start_etcd $i 2; done
  start_etcd 3 3 --initial-cluster m3=http://10.0.0.3:2380
  becomes "n1:yes/yes n2:yes/yes n3:yes/unknown"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
  says "not in the same cluster as node n1"
  ends 3 scenario 'wait = { quorum = "n1,n2", live = "n3" }' 'fault = "dead-process n3:2379 --node n3"' 'expect.quorum = "all"'
  says "n3 has no quorum"
  for i in 1 2; do signal KILL $i; done
  becomes "n1:no/no n2:no/no n3:yes/yes"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
}

# separate_clusters_have_no_quorum REASON
separate_clusters_have_no_quorum() {
  nodes 3 'check = "etcd"'
  each_has_the_reason() {
    playdead quorum --nodes nodes.toml --json | jq -e --arg why "$1" '[.views[].quorum.why | test($why)] | all'
  }
  eventually each_has_the_reason "$1"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
  ends 3 scenario 'wait = { steady = "1ms", within = "1s" }'
  ends 3 scenario 'expect.no-quorum = "all"'
}

# Debian's package starts etcd like this.
test_members_with_the_default_settings_are_not_one_cluster() {
  hosts 3
  for i in 1 2 3; do
    spawn $i etcd etcd --data-dir /run/m$i --listen-client-urls http://0.0.0.0:2379 \
      --advertise-client-urls http://10.0.0.$i:2379
  done
  separate_clusters_have_no_quorum "the same member id"
}

# tier: slow
test_members_that_each_formed_a_cluster_have_no_quorum_with_or_without_the_gateway() {
  hosts 3
  for i in 1 2; do start_etcd $i 3 --initial-cluster m$i=http://10.0.0.$i:2380; done
  start_etcd 3 3 --initial-cluster m3=http://10.0.0.3:2380 --enable-grpc-gateway=false
  separate_clusters_have_no_quorum "not in the same cluster"
}

waiting_ends_when_a_late_member_starts_or_is_removed() {
  start_two_of_three_members
  playdead quorum -v etcd://10.0.0.1:2379 --wait 60s 2>log &
  waiting=$!
  eventually grep -q "m3.*has not published a client URL" log
  ctl="etcdctl --endpoints 10.0.0.1:2379 --command-timeout 60s"
  "$@"
  wait $waiting
}

# tier: slow
test_waiting_ends_when_a_late_member_starts() {
  waiting_ends_when_a_late_member_starts_or_is_removed start_etcd 3 3
}

# tier: slow
test_waiting_ends_when_a_late_member_is_removed() {
  remove() { $ctl member remove "$($ctl member list | grep 10.0.0.3: | cut -d, -f1)"; }
  waiting_ends_when_a_late_member_starts_or_is_removed remove
}

# tier: slow
test_waiting_ignores_a_new_cluster_at_the_same_url() {
  start_two_of_three_members
  "$PLAYDEAD" quorum -v etcd://10.0.0.1:2379 --wait 5m 2>log &
  waiting=$!
  eventually grep -q "m3.*has not published a client URL" log
  for i in 1 2; do signal KILL $i; done
  eventually has_no_listener 1
  start_etcd 1 1 --data-dir /run/empty
  rechecks_m2() { sed -n '/different etcd cluster/,$p' log | grep "m2 .*live no"; }
  eventually rechecks_m2
  kill $waiting
}

# tier: slow
test_a_member_that_starts_its_own_cluster_under_its_old_id_has_no_quorum() {
  hosts 3
  for i in 1 2 3; do start_etcd $i 3; done
  becomes "m1:yes/yes m2:yes/yes m3:yes/yes" etcd://10.0.0.2:2379
  "$PLAYDEAD" quorum etcd://10.0.0.2:2379 --watch >log &
  watching=$!
  eventually grep -q "^quorum through" log
  signal KILL 1
  eventually has_no_listener 1
  start_etcd 1 1 --data-dir /run/empty
  becomes "m1:yes/yes leader:m1" etcd://10.0.0.1:2379
  becomes "m1:unknown/unknown m2:yes/yes m3:yes/yes" etcd://10.0.0.2:2379
  ends 3 playdead quorum etcd://10.0.0.2:2379 --wait 1ms
  eventually grep -q "^m1 .*different cluster" log
  kill $watching
}

# tier: slow
test_waiting_ends_when_a_cluster_of_two_shrinks_to_one() {
  hosts 2
  start_etcd 1 2 --strict-reconfig-check=false
  # m2 must not lead, because a leader may exit before it has announced its own removal.
  start_etcd 2 2 --election-timeout 50000 --initial-election-tick-advance=false
  becomes "m1:yes/yes m2:yes/yes leader:m1" etcd://10.0.0.1:2379
  playdead dead-host 10.0.0.2:2379
  playdead quorum -v etcd://10.0.0.1:2379 --wait 60s 2>log &
  waiting=$!
  eventually grep -q "m2 .*quorum no" log
  ctl="etcdctl --endpoints 10.0.0.1:2379 --command-timeout 60s"
  $ctl member remove "$($ctl member list | grep 10.0.0.2: | cut -d, -f1)"
  wait $waiting
}

# tier: slow
test_watching_finds_a_late_member_and_outlasts_the_member_in_the_url() {
  start_two_of_three_members
  "$PLAYDEAD" quorum etcd://10.0.0.1:2379 --watch >log &
  watching=$!
  shows() { grep '^quorum through' log | tail -1 | cut -d';' -f1 | grep -o 'm[1-3]' | sort | xargs | grep -x "$1" >/dev/null; }
  eventually shows "m1 m2"
  start_etcd 3 3
  eventually shows "m1 m2 m3"
  signal KILL 1
  eventually shows "m2 m3"
  kill $watching
}

members_that_advertise_local_client_urls_are_found_by_their_peer_urls() {
  hosts 3
  for i in 1 2 3; do start_etcd $i 3 --advertise-client-urls http://$1:2379; done
  peers() { playdead "$@" --dry-run --json | jq -r '[.dry_run[0].peers[] | select(.name | test("^m")).peer] | join(" ")'; }
  for from in "etcd://10.0.0.1:2379" "--netns n1 etcd://127.0.0.1:2379"; do
    becomes "m1:yes/yes m2:yes/yes m3:yes/yes" $from
    [ "$(peers dead-host $from)" = "10.0.0.1 10.0.0.2 10.0.0.3" ]
    [ "$(peers dead-process $from?others)" = "10.0.0.2:2379 10.0.0.2:2380 10.0.0.3:2379 10.0.0.3:2380" ]
  done
  signal KILL 3
  becomes "m1:yes/yes m2:yes/yes m3:no/no" --netns n1 etcd://127.0.0.1:2379
}

# tier: slow
test_members_that_advertise_local_client_urls_are_found_by_their_peer_urls_by_name() {
  members_that_advertise_local_client_urls_are_found_by_their_peer_urls localhost
}

# tier: slow
test_members_that_advertise_local_client_urls_are_found_by_their_peer_urls_by_wildcard() {
  members_that_advertise_local_client_urls_are_found_by_their_peer_urls 0.0.0.0
}

# As with containers whose client ports are published on 127.0.0.1:12379, 22379 and 32379.
# tier: slow
test_members_with_unusable_urls_are_checked_at_the_given_endpoints() {
  hosts 3
  mount -t tmpfs tmpfs /etc/netns
  printf '10.0.0.%s etcd%s\n' 1 1 2 2 3 3 >names
  for i in 1 2 3; do
    mkdir /etc/netns/n$i
    cp names /etc/netns/n$i/hosts
    start_etcd $i 3 --advertise-client-urls http://etcd$i:2379
  done
  echo "127.0.0.1 localhost" >hosts
  mount --bind hosts /etc/hosts
  echo "hosts: files" >nsswitch.conf
  mount --bind nsswitch.conf /etc/nsswitch.conf
  echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet
  nft 'add table ip published
  add chain ip published output { type nat hook output priority -100; }
  add chain ip published postrouting { type nat hook postrouting priority 100; }
  add rule ip published postrouting ip saddr 127.0.0.1 oifname br0 masquerade'
  for i in 1 2 3; do nft add rule ip published output tcp dport ${i}2379 dnat to 10.0.0.$i:2379; done
  all=etcd://localhost:12379,localhost:22379,localhost:32379
  reports_the_given_endpoints() {
    ends 0 playdead quorum $all --wait 60s
    becomes "m1:unknown/unknown m2:yes/yes m3:unknown/unknown leader:m" etcd://localhost:22379
    ends 3 playdead quorum etcd://localhost:22379 --wait 1ms
    says "$1" "add an endpoint of this member"
  }
  eventually playdead quorum $all
  reports_the_given_endpoints 'cannot resolve host "etcd1"'
  ends 1 playdead dead-process etcd://localhost:22379
  says "advertises an unusable URL"

  # The names resolve, but there is no route to them.
  sed s/10.0.0/10.9.9/ names >>hosts
  reports_the_given_endpoints "10.9.9.1:2379 may be unreachable from here"

  "$PLAYDEAD" quorum $all --watch >log &
  watching=$!
  eventually grep -q "^quorum through m., m., m." log
  signal KILL 3
  eventually grep -q "^m3 .*no: Connection refused" log
  kill $watching
  ends 3 playdead quorum $all --wait 1ms

  # One of its advertised URLs is enough.
  echo "127.0.0.1 localhost" >hosts
  start_etcd 3 3 --advertise-client-urls http://etcd3:2379,http://localhost:32379
  ends 0 playdead quorum etcd://localhost:12379,localhost:22379 --wait 60s
}

# Debian 12's etcd lacks `--listen-client-http-urls`. The advertised port responds like that of etcd 3.5.30, with an
# HTTP/2 SETTINGS frame.
# tier: slow
test_members_that_serve_http_on_a_separate_port_are_checked_there() {
  hosts 3
  for i in 1 2; do
    spawn $i grpc python3 -c '
import socket
server = socket.create_server(("", 2379))
while True:
    with server.accept()[0] as client:
        if client.recv(65536):
            client.sendall(bytes.fromhex("000006040000000000000500004000"))'
    start_etcd $i 3 --listen-client-urls http://0.0.0.0:2381
    eventually bash -c ": </dev/tcp/10.0.0.$i/2379"
  done
  start_etcd 3 3
  becomes "m1:yes/yes m2:yes/yes m3:yes/yes leader:m" etcd://10.0.0.1:2381
  ends 1 playdead quorum etcd://10.0.0.1:2379
  says "--listen-client-http-urls"
  ends 3 playdead quorum etcd://10.0.0.3:2379 --wait 1ms
  says "--listen-client-http-urls"
  signal KILL 3
  becomes "m1:yes/yes m2:yes/yes m3:no/no" etcd://10.0.0.1:2381
}

# tier: slow
test_another_server_at_a_members_url_or_a_wrong_port_gives_no_verdict() {
  hosts 3
  nodes 3 'check = "etcd"'
  start_etcd 1 3
  start_etcd 2 3 --advertise-client-urls http://10.0.0.1:2379
  start_etcd 3 3 --advertise-client-urls http://localhost:2379 --listen-client-urls http://127.0.0.1:2379
  # A member publishes its client URL before it serves. The read makes m1 catch up.
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes"
  eventually etcdctl --endpoints 10.0.0.1:2379 get key
  becomes "m1:yes/yes m2:unknown/unknown m3:peer-port/unknown" etcd://10.0.0.1:2379
  grep -q "a different member" /run/health.json
  nodes 3 'check = "etcd", client-port = 2397'
  ends 3 scenario 'expect.no-quorum = "all"'
  says "client port 2397 refused"
}

# tier: slow
test_followers_are_refused_while_no_leader_is_known() {
  hosts 2
  start_etcd 1 2
  start_etcd 2 2
  becomes "leader:m" etcd://10.0.0.1:2379
  signal KILL 2
  has_no_leader() { curl -s 10.0.0.1:2379/metrics | grep '^etcd_server_has_leader 0' >/dev/null; }
  eventually has_no_leader
  for role in followers leader; do
    ends 1 playdead dead-host "etcd://10.0.0.1:2379?$role"
    says "no leader"
  done
  ends 0 playdead status
  says "nothing is active"
}

test_certificates_work_as_in_etcdctl_or_the_error_names_the_cause() {
  hosts 1
  echo "10.0.0.1 db.test" >hosts
  mount --bind hosts /etc/hosts
  key() { echo "-newkey ec -pkeyopt ec_paramgen_curve:$2 -nodes -keyout $1.key -subj /CN=$1"; }
  # shellcheck disable=SC2046 # One argument per word.
  for ca in ca other; do openssl req -x509 $(key $ca P-256) -out $ca.crt; done 2>/dev/null
  # shellcheck disable=SC2046 # One argument per word.
  issue() { openssl req $(key $1 $2) | openssl x509 -req -CA ca.crt -CAkey ca.key -out $1.crt "${@:3}"; } 2>/dev/null
  echo subjectAltName=DNS:db.test >names
  issue server P-256 -extfile names
  issue p521 P-521 -extfile names
  # OpenSSL 3.2 and later need an option to write version 1.
  # shellcheck disable=SC2046 # One argument per word.
  openssl req -x509v1 $(key v1 P-256) -CA ca.crt -CAkey ca.key -config /dev/null -out v1.crt 2>/dev/null || issue v1 P-256
  openssl x509 -in v1.crt -text | grep "Version: 1" >/dev/null
  serve() {
    start_etcd 1 1 --listen-client-urls https://0.0.0.0:2379 --advertise-client-urls https://db.test:2379 \
      --cert-file $1.crt --key-file $1.key --trusted-ca-file ca.crt --client-cert-auth
    eventually etcdctl --endpoints https://db.test:2379 $tls endpoint health
  }
  tls="--cacert ca.crt --cert v1.crt --key v1.key"
  serve server
  becomes "m1:yes/yes" etcd://db.test:2379 $tls
  fields='check = "etcd", cacert = "ca.crt", cert = "v1.crt", key = "v1.key"'
  nodes 1 "$fields, server-name = 'db.test'"
  becomes "n1:yes/yes"

  unknown() {
    nodes 1 "$1"
    echo 'telemetry.patience = "60s"' >>nodes.toml
    ends 3 scenario 'expect.no-quorum = "all"'
    says "cannot tell" "$2"
  }
  unknown "$fields" "server-name"
  unknown "$fields, server-name = 'other.test'" "not valid for name"
  unknown "${fields/ca.crt/other.crt}" "check cacert"
  unknown 'check = "etcd", cacert = "ca.crt", server-name = "db.test"' "client certificate"
  unknown 'check = "etcd"' "if it uses TLS"

  ends 2 playdead quorum etcd://db.test:2379 --cacert ca.crt --cert p521.crt --key p521.key
  says "p521.key: unsupported key" "P-521"
  signal KILL 1
  becomes "n1:no/no"
  serve p521
  ends 1 playdead quorum etcd://db.test:2379 $tls
  says "P-521"
}

# tier: slow
test_a_list_of_endpoints_tolerates_a_dead_member_but_not_a_second_cluster() {
  hosts 4
  for i in 2 3; do start_etcd $i 3; done
  start_etcd 4 1 --initial-cluster m4=http://10.0.0.4:2380
  becomes "m2:yes/yes m3:yes/yes" etcd://10.0.0.1:2379,10.0.0.2:2379
  becomes "m2:yes/yes m3:yes/yes" "etcd://10.0.0.1:2379, etcd://10.0.0.2:2379" etcd://10.0.0.3:2379
  has_one_leader() {
    playdead dead-host "etcd://10.0.0.2:2379,10.0.0.3:2379?leader" --dry-run --json |
      jq -en 'input.dry_run[0].peers | length == 1'
  }
  eventually has_one_leader
  becomes "m4:yes/yes" etcd://10.0.0.4:2379
  ends 1 playdead quorum etcd://10.0.0.2:2379,10.0.0.4:2379
  says "belong to different etcd clusters"
  ends 1 playdead quorum etcd://10.0.0.1:2379,10.0.0.2:1
  says "at 10.0.0.1:2379"
  says "at 10.0.0.2:1"
}
