#!/bin/sh -e
# Stores a secret, and reads it back.
token=$(cat "$PLAYDEAD_WORK/token")
secret() { curl -sSf -H "X-Vault-Token: $token" "$@" 127.0.0.1:8200/v1/cubbyhole/test; }
stamp=s$(date +%s%N)
secret -d '{"stamp": "'"$stamp"'"}'
secret | grep -q "$stamp"
