#!/usr/bin/env bash
# An etcd as kubeadm sets it up: it speaks TLS only, and asks clients for a certificate.

test_a_control_plane_that_asks_for_certificates_is_found_and_asked() {
  mkdir -m 700 /run/pki
  cd /run/pki
  new_key="-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
  for ca in ca other; do
    openssl req -x509 $new_key -keyout $ca.key -out $ca.crt -days 2 -subj /CN=etcd-$ca 2>>openssl.log
  done
  printf 'subjectAltName=DNS:cp1,IP:127.0.0.1,IP:10.0.0.2\nextendedKeyUsage=serverAuth,clientAuth\n' >names
  for who in server healthcheck-client; do
    openssl req $new_key -keyout $who.key -out $who.csr -subj /CN=$who 2>>openssl.log
    openssl x509 -req -in $who.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 2 -extfile names -out $who.crt 2>>openssl.log
  done
  link agent cp1
  daemon /run/etcd.log ip netns exec cp1 etcd --name cp1 --data-dir /run/etcd \
    --listen-client-urls https://127.0.0.1:2379,https://10.0.0.2:2379 --advertise-client-urls https://10.0.0.2:2379 \
    --listen-peer-urls https://10.0.0.2:2380 --initial-advertise-peer-urls https://10.0.0.2:2380 \
    --initial-cluster cp1=https://10.0.0.2:2380 --client-cert-auth --peer-client-cert-auth \
    --cert-file server.crt --key-file server.key --trusted-ca-file ca.crt \
    --peer-cert-file server.crt --peer-key-file server.key --peer-trusted-ca-file ca.crt
  leader='etcd://10.0.0.2:2379?leader'
  ours="--cert healthcheck-client.crt --key healthcheck-client.key"
  eventually playdead quorum --netns agent "$leader" --cacert ca.crt $ours
  ends 0 playdead quorum --netns agent etcd://10.0.0.2:2379 --cacert ca.crt $ours --wait 30s
  says "quorum through cp1; the leader is cp1"

  ends 1 playdead dead-host "$leader" --netns agent
  says "set cacert, cert and key"
  ends 1 playdead dead-host "$leader" --netns agent --cacert ca.crt
  says "certificate"
  ends 1 playdead dead-host "$leader" --netns agent --cacert other.crt $ours
  says "UnknownIssuer"
  ends 2 playdead dead-host "$leader" --netns agent --cacert ca.key $ours
  says "ca.key: the file contains no certificate"
  ends 2 playdead dead-host "$leader" --netns agent --cacert ca.crt --cert healthcheck-client.crt --key server.key
  says "server.key: the key does not match the certificate"
  ends 2 playdead dead-host "$leader" --netns agent --cert server.crt
  says "needs both cert and key"
  ends 0 env ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=healthcheck-client.crt ETCDCTL_KEY=healthcheck-client.key \
    "$PLAYDEAD" dead-host "$leader" --netns agent
  says "dead-host cp1 (10.0.0.2)"
  ends 0 playdead heal --no-require-hits --netns agent

  fields='check = "etcd", cacert = "ca.crt", cert = "healthcheck-client.crt", key = "healthcheck-client.key"'
  echo "nodes.cp1 = { netns = \"cp1\", $fields }" >here.toml
  # As on another machine, whose playdead gets the certificates from this one.
  echo "nodes.cp1 = { via = \"ip netns exec cp1\", $fields }" >there.toml
  mkdir /run/elsewhere /run/bin
  cd /run/elsewhere
  ln -s "$PLAYDEAD" /run/bin/playdead
  PATH=/run/bin:$PATH
  for file in here there; do
    ends 0 playdead quorum --nodes /run/pki/$file.toml --wait 60s
    says "quorum through cp1; the leader is cp1"
  done
  echo 'nodes.cp1 = { netns = "cp1", check = "etcd", cacert = "none.crt" }' >bad.toml
  ends 1 playdead quorum --nodes bad.toml
  says "node cp1" "none.crt" "No such file"
  # What ends a fault needs no certificates.
  ends 0 playdead dead-host 10.0.0.1 --netns cp1
  ends 0 playdead heal --no-require-hits --nodes bad.toml
  says "healed"
  sed -i 's|none.crt|../pki/other.crt|' bad.toml
  ends 0 playdead quorum --nodes bad.toml
  says "yes" "unknown: TLS: invalid peer certificate: UnknownIssuer"
}
