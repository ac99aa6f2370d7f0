#!/usr/bin/env bash
# Drills of release 2cadd90. No result depends on a time limit.

drill=(drill n2 --node n1 --inside --json)
# An untested round reports a recovery only if drill sees traffic within the settle time.
limits=(--down 5s --recover-within 1m --timeout 1m --settle 3s)
get='curl -so /dev/null 10.0.0.2'

record "${drill[@]}" --jobs 2 --allow-offline --dry-run -- true
record "${drill[@]}" --request http://10.0.0.1/ --every 1s --scope command --notice-within 5s --dry-run -- true
record "${drill[@]}" --request true --jobs 2 -- true

record "${drill[@]}" "${limits[@]}" --kinds dead-process --request "$get" --every 500ms -- sleep infinity
record "${drill[@]}" "${limits[@]}" --kinds dead-process -j 2 --judge exit-code --out record -- sh -c "$get"
# The numbers of successes and errors depend on timing.
jq -cn '[inputs] | (map(select(.event == "client")) | last | .marks |= map(select(.text == "recovered"))),
  (map(select(.event == "round")) | last)' record/events.jsonl >&3

drill+=("${limits[@]}" --kinds dead-process --judge exit-code)
record "${drill[@]}" -- sh -c "$get || curl -so /dev/null 10.0.0.3"
record "${drill[@]}" --allow-offline -- sh -c "$get || true"
record "${drill[@]}" -- sh -c "$get || true"
