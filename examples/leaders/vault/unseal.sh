#!/bin/sh -e
# The first copy initializes Vault. Both unseal it with the same key after each start.
cd "$PLAYDEAD_SHARED"
api() { curl -sf -X PUT -d "$2" "127.0.0.1:8200/v1/sys/$1"; }
until [ -s keys.json ]; do api init '{"secret_shares": 1, "secret_threshold": 1}' >keys.json || sleep 0.5; done
[ -s token ] || jq -r .root_token keys.json >token
key=$(jq '{key: .keys[0]}' keys.json)
until api unseal "$key" >/dev/null; do sleep 0.5; done
