#!/usr/bin/env bash
# What a 27cbf08 controller can do in addition, with the options in "$@". Every fault has the name that replay-host
# repeats in its replies.

record doctor --node n1 --nodes remote.toml
record dead-process 0.0.0.0/0:80 --except 10.0.0.3 --open-connections keep --node n1 --name remote --for 1m "$@"
record heal remote "$@"
record_held dead-host 10.0.0.9 --node n1 --name remote "$@" -- true
record_held slow 10.0.0.9 --delay 1ms --node n1 --name remote "$@" -- true

echo 'nodes.far.addresses = ["10.0.0.9"]' >>remote.toml
record partition n1 far --one-way --name remote --for 1m "$@"
record heal remote --node n1 "$@"

sed -i "s|'tcp'|{ http = { live = '/', quorum = '/' } }|" remote.toml
record quorum --timeout 30s "$@"

# A controller must send only what the host has announced, even if it could ignore the error.
if grep -s '^{"error"' replies.jsonl; then exit 1; fi
