#!/bin/sh -e
# This copy serves a request itself. Without the last header, a standby would forward it and seem to lead.
read -r token <"$PLAYDEAD_SHARED/token"
status=$(curl -sS -o /dev/null -w '%{http_code}' -H "X-Vault-Token: $token" -H 'X-Vault-No-Request-Forwarding: true' \
  127.0.0.1:8200/v1/sys/mounts)
[ "$status" = 200 ]
