#!/usr/bin/env bash
# Identical faults behind NAT each have their own companion.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/nat/helpers.sh"
source "$TESTS/kernel/concurrency/helpers.sh"

a_companion_follows_its_twin() {
  node "$1"
  publish
  # The node's ARP broadcast for the backend would be another hit.
  ping -c1 10.0.0.3
  for id in a b; do hold $id dead-host 10.0.0.3 --netns n1; done
  ends 0 nft list tables
  says -2.nat-
  for id in a b; do
    is TimeoutError ask 1 10.96.0.1 81 udp
    is_intact
    finish $id
  done
  is "matched 1 packet to the peer and 0 from it" hits a
  is "matched 2 packets to the peer and 0 from it" hits b
  node_is_clean
}

test_a_companion_follows_its_twin_bridged() {
  a_companion_follows_its_twin bridged
}

# tier: slow
test_a_companion_follows_its_twin_routed() {
  a_companion_follows_its_twin routed
}
