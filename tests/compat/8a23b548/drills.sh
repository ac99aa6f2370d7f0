#!/usr/bin/env bash
# Strict drills of release 8a23b548.

drill=(drill n2 --node n1 --inside --strict --json)
limits=(--down 5s --recover-within 1m --timeout 1m --settle 3s)

record "${drill[@]}" --dry-run -- true
record "${drill[@]}" "${limits[@]}" --kinds dead-process --judge exit-code -- \
  sh -c 'curl -so /dev/null 10.0.0.2 || curl -so /dev/null 10.0.0.3'
