#!/bin/sh -e
# One node of a highly available Vault. It connects to etcd with a client certificate and a password.
cat >"$PLAYDEAD_WORK/vault.hcl" <<END
storage "etcd" {
  address       = "$ETCDCTL_ENDPOINTS"
  tls_ca_file   = "$ETCDCTL_CACERT"
  tls_cert_file = "$ETCDCTL_CERT"
  tls_key_file  = "$ETCDCTL_KEY"
  username      = "$ETCDCTL_USER"
  password      = "$ETCDCTL_PASSWORD"
  ha_enabled    = "true"
}
listener "tcp" { tls_disable = true }
api_addr      = "http://127.0.0.1:8200"
disable_mlock = true
END
./unseal.sh &
exec vault server -config "$PLAYDEAD_WORK/vault.hcl"
