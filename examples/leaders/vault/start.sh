#!/bin/sh -e
# One node of a highly available Vault.
cat >"$PLAYDEAD_WORK/vault.hcl" <<END
storage "etcd" {
  address    = "$(echo "http://$ETCD_ENDPOINTS" | sed 's|,|,http://|g')"
  ha_enabled = "true"
}
listener "tcp" {
  address     = "0.0.0.0:8200"
  tls_disable = true
}
api_addr      = "http://$PLAYDEAD_ADDRESS:8200"
disable_mlock = true
END
./unseal.sh &
exec vault server -config "$PLAYDEAD_WORK/vault.hcl"
