#!/usr/bin/env bash
# Makes the lease of a slow fault lapse.

process_tree() {
  local child
  echo "$1"
  for child in $(pgrep -P "$1"); do process_tree "$child"; done
}

# A fault that has ended has no sets, and has not lapsed.
has_lapsed() {
  ip netns exec "$1" nft -j list sets netdev |
    jq -e '[.nftables[].set? | select(.name == "running")] | length > 0 and all(.elem == null)'
}

# stall PID NAMESPACE: stops the process at or below PID that forwards the packets, until they bypass it.
stall() {
  local pid tree
  tree=$(process_tree "$1")
  for pid in $tree; do
    if grep -qs '^iff:' "/proc/$pid/fdinfo/"*; then kill -STOP "$pid"; fi
  done
  eventually has_lapsed "$2"
  # sudo stops together with its command.
  for pid in $tree; do kill -CONT "$pid" 2>/dev/null || true; done
}
