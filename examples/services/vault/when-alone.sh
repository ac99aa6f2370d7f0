#!/bin/sh -e
# The lock has expired, so another node may have changed the secret. This one must not serve it from its cache.
token=$(cat "$PLAYDEAD_WORK/token")
if curl -sf -m 2 -o /dev/null -H "X-Vault-Token: $token" 127.0.0.1:8200/v1/cubbyhole/test; then
  echo "Vault serves secrets without its lock"
  exit 1
fi
