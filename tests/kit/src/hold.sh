#!/usr/bin/env bash
# Holds one fault while a test goes on. $as is a prefix for playdead.

# hold ARGUMENT...: injects a fault until `release [CODE]`. It must match packets.
hold() {
  held="$*"
  rm -f fault.*
  mkfifo -m 666 fault.end
  ${as:-} "$PLAYDEAD" "$@" --require-hits -- sh -c ': >fault.active; read _ <fault.end' >fault.log 2>&1 &
  holder=$!
  (eventually test -e fault.active) || fail "$(cat fault.log)"
}

# release [CODE]: ends the fault, which must exit with CODE or 0. Sets $said to its output.
release() {
  local code=0
  echo >fault.end
  wait "$holder" || code=$?
  said=$(cat fault.log)
  [ $code = "${1:-0}" ] || fail "$held exits with $code instead of ${1:-0}: $said"
}
