#!/usr/bin/env bash
# What an a590abc7 controller can do in addition, with the options in "$@". It sends `strict` and `evidence`.

# shellcheck source=/dev/null
source "$RELEASE/../f8d0fa19/control.sh"

# These come last, because check_host sends all requests to one session, which then stays strict.
record dead-process 10.0.0.2:80 --node n1 --name remote --for 1m --strict "$@"
# This is the hit. With replay-host, no fault stops it.
is_reachable 10.0.0.2 || true
record heal remote --node n1 --strict "$@"
