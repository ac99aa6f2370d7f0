#!/usr/bin/env bash
# What a 2cadd90 controller can do in addition, with the options in "$@". It judges held faults by `outcome` requests.

record_held dead-host 10.0.0.9 --with 10.0.0.1 --node n1 --name remote "$@" -- true
record_held lossy 10.0.0.9 --percent 5 --node n1 --name remote "$@" -- true

# shellcheck source=/dev/null
source "$RELEASE/../27cbf08/control.sh"
