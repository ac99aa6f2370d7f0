#!/usr/bin/env bash
# `a-follower` is the same node in every kind of step, and depends on the seed.

source "$TESTS/kit/src/cluster.sh"

# tier: slow
test_every_step_chooses_the_follower_by_the_seed() {
  hosts 3
  for i in 1 2 3; do start_etcd $i 3 --election-timeout 5000; done
  nodes 3 'check = "etcd", commands = { start = "echo $PLAYDEAD_NODE >>chosen" }'
  becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n'
  cat - nodes.toml >follower.toml <<'END'
steps = [
  { fault = "dead-host 10.0.0.9 --node a-follower --no-require-hits" },
  { start = "a-follower" },
  { pick = { as = "x", of = "a-follower" } },
  { run.command = "echo {{x}} >>chosen" },
]
END
  # A step uses only the low 32 bits of the seed.
  for seed in 1 2 3 4 4294967297 4294967298 4294967299 4294967300; do
    rm -rf o chosen
    ends 0 playdead run follower.toml --seed $seed --privileged --out o
    faulted=$(jq -r 'select(.event == "fault").faults[0].place' o/events.jsonl)
    # shellcheck disable=SC2046 # One argument per word.
    [ "$(xargs <chosen)" = "$faulted $faulted" ] || fail "seed $seed: $faulted, but" $(cat chosen)
    echo "$faulted" >>all
  done
  [ "$(head -n 4 all)" = "$(tail -n 4 all)" ]
  [ "$(sort -u all)" = "$(printf 'n%s\n' 1 2 3 | grep -v "$(leader)")" ]
}
