#!/usr/bin/env bash
# A run removes only its own faults and stale ones.

source "$TESTS/kit/src/cluster.sh"

hosts 2
nodes 2 'check.command = "true"'
names() { playdead status --nodes nodes.toml --json | jq -r '.faults[] | "\(.name)@\(.place)"' | sort | xargs; }
has_expired() { playdead status --netns n1 --json | jq -e '[.faults[] | select(.active | not)] | length == 2'; }

leaves_the_faults_of_other_jobs() {
  "$PLAYDEAD" dead-host 10.0.0.6 --netns n1 --name held --hold --no-require-hits &
  holder=$!
  eventually ip netns exec n1 nft list table inet playdead-held
  playdead dead-host 10.0.0.7 --netns n2 --name twin
  playdead dead-host 10.0.0.8 --netns n1 --name twin --for 1h
  playdead dead-host 10.0.0.9 --netns n1 --name old --for 1h
  for name in twin old; do playdead renew $name --netns n1 --for 10ms; done
  eventually has_expired

  ends 0 scenario 'heal = "all"'
  says "held is active on n1" "twin is active on n2" "healed the stale fault old on n1"
  ends 0 scenario 'fault = "dead-host 10.0.0.5 --node n1 --no-require-hits"' 'heal = "all"' \
    'fault = "dead-host 10.0.0.5 --node n2 --no-require-hits"'
  ends 3 playdead storm --nodes nodes.toml --every 10m --privileged -- true
  says "held is active on n1"
  [[ $(names) =~ ^held@n1\ (twin@n1\ )?twin@n2$ ]] || fail "$(names)"

  kill $holder
  wait $holder || true
  playdead heal --everywhere --no-require-hits
}

test_a_run_leaves_the_faults_of_other_jobs() {
  leaves_the_faults_of_other_jobs
}

# tier: slow
test_a_run_leaves_the_faults_of_other_jobs_on_remote_nodes() {
  sed -i 's/netns = "/via = "ip netns exec /' nodes.toml
  leaves_the_faults_of_other_jobs
}
