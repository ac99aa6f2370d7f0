#!/usr/bin/env bash
# What an f8d0fa19 controller can do in addition, with the options in "$@". It sends `machines` and `macs`.

record_held dead-host n1 --node n1 --name remote "$@" -- true

cp remote.toml pair.toml
echo 'nodes.n2.netns = "n2"' >>pair.toml
record partition n1 n2 --name remote --for 1m --nodes pair.toml --json
record heal remote --nodes pair.toml --json

# shellcheck source=/dev/null
source "$RELEASE/../2cadd90/control.sh"
