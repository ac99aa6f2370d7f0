#!/usr/bin/env bash
# `playdead ... -- COMMAND` without a sudo prefix, on a real etcd.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# tier: slow
test_leader_is_found_with_the_callers_certificate() {
  hosts 3
  nodes 3 'check = "etcd", cacert = "etcd.crt"'
  openssl req -x509 -newkey rsa:2048 -nodes -keyout etcd.key -out etcd.crt -subj /CN=etcd \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:10.0.0.1,IP:10.0.0.2,IP:10.0.0.3 2>openssl.log
  for i in 1 2 3; do
    start_etcd $i 3 --cert-file etcd.crt --key-file etcd.key \
      --listen-client-urls https://0.0.0.0:2379 --advertise-client-urls https://10.0.0.$i:2379
  done
  becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n'
  as_tester playdead partition --isolate leader --nodes nodes.toml --json --require-hits -- \
    sh -c 'until [ -e done ]; do sleep 0.05; done' 2>report &
  eventually grep -q groups report
  becomes "$(head -1 report | jq -r '.groups[0][0]'):yes/no"
  touch ./done
  wait $!

  becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n'
  ETCDCTL_CACERT=etcd.crt ends 0 as_tester playdead dead-host 'etcd://10.0.0.1:2379?others' --no-require-hits -- true
  says 'm2 (10.0.0.2), m3 (10.0.0.3)'
  ends 0 as_tester playdead quorum etcd://10.0.0.2:2379 --netns n1 --cacert etcd.crt --wait 60s
  says m1 m2 m3
  chmod 600 etcd.crt
  ends 1 as_tester playdead partition --isolate leader --nodes nodes.toml -- true
  says etcd.crt 'Permission denied'
  has_no_rules
}

test_lab_nodes_are_peers_and_targets() {
  ends 0 playdead lab up --etcd 3
  ends 0 as_tester playdead --json dead-host etcd1 --node agent --no-require-hits -- true
  says '"place":"lab-agent"' 10.77.0.11
  ends 0 as_tester playdead --json partition etcd1 etcd2,etcd3 --no-require-hits -- true
  says '"place":"lab-etcd1"' '"place":"lab-etcd3"'
  ends 0 playdead quorum --wait "${DEADLINE}s"
  sudoers 'tester ALL=(ALL) NOPASSWD: ALL'
  # A put alone may finish before etcdctl has dialled etcd1.
  etcdctl="etcdctl --endpoints etcd1:2379,etcd2:2379 --dial-timeout ${DEADLINE}s --command-timeout ${DEADLINE}s"
  echo "$etcdctl lock held sleep 1 && $etcdctl put k v" >/run/put.sh
  chmod 644 /run/put.sh
  put='--node agent --inside --require-hits -- sh /run/put.sh'
  ends 0 as_tester playdead dead-host etcd1 $put
  says OK
  ends 0 as_tester sudo "$PLAYDEAD" dead-host etcd1 $put
  says OK
  ends 4 as_tester sudo "$PLAYDEAD" dead-host etcd1 --node agent -- "$PLAYDEAD" lab exec agent -- true
  says '`--node NODE --inside`'
  ends 0 as_tester playdead partition etcd1 agent $put
  says OK
  has_no_rules
  ends 0 playdead lab down --purge
}
