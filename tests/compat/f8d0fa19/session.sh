#!/usr/bin/env bash
# Requests of release f8d0fa19 whose replies depend on what a client does between them. This shell is the client.

coproc session { "$PLAYDEAD" session 3>&-; }
exec 4>&"${session[1]}" 5<&"${session[0]}"
request() { echo "$1" >&4 && timeout "$DEADLINE" head -n 1 <&5; }

# A close is a hit only once the client has read it.
exec 6<>/dev/tcp/10.0.0.2/80
request '{"do":"inject","kind":"dead-process","peers":["10.0.0.2:80"],"name":"idle","key":"idle"}' >&3
request '{"do":"outcome","key":"idle","heal":true,"later":true,"require-hits":true}' >&3
not read -ru 6
request '{"do":"outcome","key":"idle","heal":true,"later":true,"require-hits":true}' >&3
exec 6>&-

# These rules translate 10.0.0.9 to n2 around playdead's hooks, so the connection leaks.
nft -f - <<'END'
table ip other {
  chain out { type route hook output priority -400; ip daddr 10.0.0.9 ip daddr set 10.0.0.2; }
  chain in { type filter hook input priority 400; ip saddr 10.0.0.2 ip saddr set 10.0.0.9; }
}
END
exec 6<>/dev/tcp/10.0.0.9/80
request '{"do":"inject","kind":"dead-host","peers":["10.0.0.9"],"name":"leaky","key":"leaky"}' >&3
has_leaked() { printf x >&6 && request '{"do":"outcome","key":"leaky"}' | jq -en 'input.ok.early_ends != []'; }
eventually has_leaked
request '{"do":"outcome","key":"leaky","heal":true,"require-hits":true}' >&3
exec 6>&-
nft delete table ip other
