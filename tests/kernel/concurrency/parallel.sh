#!/usr/bin/env bash
# Many playdead processes at once.

# tier: slow
test_heals_of_everything_beside_applies_everywhere_all_succeed_and_the_last_leaves_nothing() {
  ip netns add one
  ip netns add two
  pids=()
  for i in $(seq 10); do
    for namespace in one two; do
      "$PLAYDEAD" dead-host --netns "$namespace" "10.1.0.$i" --name "n$i" &
      pids+=($!)
    done
    "$PLAYDEAD" heal --no-require-hits --everywhere &
    pids+=($!)
    "$PLAYDEAD" status --json >/run/netns/status &
    pids+=($!)
  done
  for pid in "${pids[@]}"; do wait "$pid"; done

  playdead heal --no-require-hits --everywhere
  for namespace in one two; do
    prints_nothing ip netns exec "$namespace" nft list tables
  done
}
