#!/usr/bin/env bash
# Helpers for the drill tests. Needs cluster.sh.
#
# A case that should pass needs seconds of slack on a busy machine. --notice-within cannot exceed --down, and --timeout
# also limits the client's start. `src/drill/tests/` covers the exact limits.

install -m 644 "$TESTS"/kernel/drill/*.py .

# Echo servers on 10.0.0.1:7000 and 10.0.0.2:7000, and the empty namespace n3.
hosts 3
unset PYTHONUNBUFFERED
printf '#!/bin/sh\nexec /usr/bin/python3 -S %s "$@"\n' "$PWD/drill_client.py" >/run/bin/client
printf '#!/bin/sh\nexec /usr/bin/python3 -S %s "$@"\n' "$PWD/drill_stand_ins.py" >/run/bin/stand-in
chmod 755 /run/bin/client /run/bin/stand-in
for host in 1 2; do spawn "$host" server client serve; done
for host in 1 2; do eventually client "10.0.0.$host" --once; done

# drill CODE ARGUMENT...: runs a drill on $peer, or else the first server, that must exit with CODE. Saves its JSON.
drill() {
  local code=$1 got=0
  shift
  playdead drill "${peer:-10.0.0.1:7000}" --json --settle 300ms "$@" >drill.json 2>drill.log || got=$?
  said=$(cat drill.log)
  [ "$got" = "$code" ] || { echo "drill $* ends with $got: $said"; cat drill.json; fail; }
}

# holds FILTER: the jq filter must be true for the last drill.
holds() { jq -e "$1" drill.json >/dev/null || { echo "not true: $1"; cat drill.json; fail; }; }

# each_fault FILTER: the same for every round with a fault.
each_fault() { holds ".rounds[1:] | length > 0 and all($1)"; }

has_fault() { nft list tables | grep playdead- >/dev/null; }

# is_clean PID: the drill with this pid has left nothing behind.
is_clean() {
  prints_nothing nft list tables && ! pgrep -f '^(/usr/bin/python3 -S [^ ]+ 10|sleep 1000)' &&
    ! compgen -G "${TMPDIR:-/tmp}/playdead-run-$1-*"
}
