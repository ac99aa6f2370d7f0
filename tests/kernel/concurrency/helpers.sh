#!/usr/bin/env bash
# Helpers for the tests of identical faults.

declare -A holders

# start ID ARGUMENT...: starts a fault whose command runs until `finish ID`.
start() {
  rm -f "$1".*
  mkfifo "$1.end"
  "$PLAYDEAD" "${@:2}" --require-hits --privileged -- sh -c ": >$1.runs; read _ <$1.end" >"$1.log" 2>&1 &
  holders[$1]=$!
}

runs() { (eventually test -e "$1.runs") || fail "$(cat "$1.log")"; }

hold() { start "$@"; runs "$1"; }

# finish ID [CODE]
finish() {
  local code=0
  echo >"$1.end"
  wait "${holders[$1]}" || code=$?
  [ "$code" = "${2:-0}" ] || { echo "$1 exits with $code"; cat "$1.log"; fail; }
}

# has_suffixes "SUFFIX...": the suffixes of the distinct names in all namespaces, with 1 for a name without one.
has_suffixes() {
  local found
  found=$(playdead status --json | jq -r '[.faults[].name] | unique[]' | sed '/\.nat-/d' |
    sed -E 's/.*-[0-9a-f]{4}-([0-9])$/\1/; t; s/.*/1/' | sort | xargs)
  [ "$found" = "$1" ] || { echo "the suffixes are \"$found\" instead of \"$1\""; playdead status; fail; }
}

is_intact() {
  ends 0 playdead status
  case $said in *INCOMPLETE*) echo "$said"; fail ;; esac
}

# hits ID: the packets that a finished fault has matched.
hits() { grep -o 'matched [0-9].*' "$1.log"; }

# shows KIND PEER: the client in n1 must see the symptoms of the kind.
shows() {
  local only=connect,udp timeout=300ms
  # Over IPv6, TCP reports the error only after a retransmission.
  [ "$1" != unreachable ] || only=connect,udp-recverr timeout=30s
  ends 0 playdead probe --from n1 "$2" --expect "$1" --only "$only" --timeout "$timeout"
  is_intact
}

# overlap_in_order "ID..." TRAFFIC ARGUMENT...: ends identical faults in this order. Each gets hits only while it overlaps.
overlap_in_order() {
  local order=$1 traffic=$2 id
  for id in $(xargs -n1 <<<"$order" | sort); do hold "$id" "${@:3}"; done
  has_suffixes "$(seq "$(wc -w <<<"$order")" | xargs)"
  for id in $order; do $traffic; finish "$id"; done
  has_suffixes ""
}

# overlap TRAFFIC ARGUMENT...: the same for each order.
overlap() {
  local order
  for order in "a b" "b a" "a c b" "b c a"; do overlap_in_order "$order" "$@"; done
}
