#!/usr/bin/env bash
# `majority`, `minority`, `followers` and the other names that stand for members.

source "$TESTS/kit/src/cluster.sh"

# The node commands log their calls.
define_commands() {
  log() { echo "$1 = 'echo $1 \$PLAYDEAD_NODE >>calls; control-server $1'"; }
  member="check = 'etcd', commands = { $(log kill), $(log stop), $(log start), $(log pause), $(log resume) }"
  # called VERB: the nodes that got the command.
  called() { sed -n "s/^$1 //p" calls | sort | xargs; }
}

# tier: slow
test_the_sides_of_a_partition_are_its_members_and_only_voters_decide_their_size() {
  define_commands
  hosts 7
  nodes 6 "$member"
  echo 'nodes.app.netns = "n7"' >>nodes.toml
  for i in 1 2 3 4 5; do start_etcd $i 5 --strict-reconfig-check=false; done
  add_learner 6
  start_etcd 6 6 --initial-cluster-state existing
  becomes "n6:yes/"

  # The minority is the larger group: two voters, the learner and the client.
  cat - nodes.toml >sides.toml <<'END'
telemetry.on = false
require-hits = false
steps = [
  { partition = "n1,n2,n6,app n3,n4,n5 --name cut" },
  { wait = { quorum = "majority", no-quorum = "minority", leader = "majority", not-leader = "minority" } },
  { expect = { live = "minority", able = "majority", not-able = "minority", within = "20s" } },
  { kill = "minority", for = "1ms" },
  { pick = { as = "x", of = "majority" } },
  { run.command = "echo {{x}} >picked" },
  { fault = "dead-process 10.0.0.99:1 --node majority --name targets" },
  { fault = "dead-process minority:1 --node app --name peers" },
  { heal = ["targets", "peers"] },
  { partition = "--isolate minority --replace" },
  { expect = { live = ["minority", "n1"], within = "20s" } },
]
END
  ends 0 playdead run sides.toml --privileged --out o
  says "majority = n3, n4, n5" "minority = n1, n2, n6"
  grep -q "minority = n1, n2, n6" o/summary.md
  [ "$(called kill)/$(called start)" = "n1 n2 n6/n1 n2 n6" ]
  grep -x 'n[345]' picked
  event() { jq -r --arg step "$1" "select(.step == \$step) | $2" o/events.jsonl | xargs; }
  [ "$(event 7 '.faults[]?.place')/$(event 8 '.nodes[]?')" = "n3 n4 n5/n1 n2 n6" ]
  [ "$(event 11 'select(.event == "note").text | select(contains(" was hit by ") | not)')" = "minority = n1, n2, n6" ]

  cut='partition = "n1,n2 n3,n4,n5"'
  ends 3 scenario "$cut" 'expect.quorum = "minority"'
  says "n1 has no quorum" "n2 has no quorum"
  ends 3 scenario 'partition = "n1,n2 n3,n4,n5 --for 10s"' 'wait = { quorum = "minority", within = "60s" }'
  says "met only after the partition of step 1 had ended"
  ends 2 scenario 'partition = "n1,n2 n3,n4,n5 --for 1s"' 'sleep = "1500ms"' 'kill = "minority"'
  says "step 3 (line 4), kill minority: minority needs an active partition"
  ends 2 scenario 'partition = "leader a-follower"' 'expect.live = "majority"'
  says "is in no group"

  refused() {
    ends 2 scenario 'run.command = "touch started"' "${@:2}"
    says "$1"
    [ ! -e started ]
  }
  live='expect.live = "minority"'
  refused "step 2: expect: minority needs an active partition" "$live"
  refused "needs an active partition" "$cut" 'heal = "all"' "$live"
  refused "needs an active partition" "$cut, for = '1s'" "$live"
  refused "needs an active partition" 'pick = { as = "x", of = "majority" }'
  refused "the partitions of steps 2 and 3 are active" 'partition = "n1 n2"' 'partition = "n3 n4"' "$live"
  refused "the sides overlap" 'partition = "--split ring"' "$live"
  refused "the sides overlap" 'partition = "--split bridge"' "$live"
  refused "no side has more than half of the 5 voters" 'partition = "n1,n2,n6 n3,n4 n5"' "$live"
  refused "it cuts off no member" 'partition = "app n1,n2,n3,n4,n5,n6"' 'expect.no-quorum = "minority"'
  refused "the minority has no voters, only n6" 'partition = "--isolate n6"' 'expect.no-quorum = "minority"'
  refused "one node is needed, but the minority is n1, n2" "$cut" 'run = { command = "true", node = "minority" }'
  refused 'unknown node "n9"' 'partition = "leader n9"'
}

# tier: slow
test_followers_are_all_other_voters_and_keep_their_nodes_while_they_are_disrupted() {
  source "$TESTS/kit/src/sudo.sh"
  define_commands
  hosts 4
  nodes 3 "$member"
  echo 'nodes.app.netns = "n4"' >>nodes.toml
  for i in 1 2 3; do start_etcd $i 3; done
  steady() {
    becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n'
    others=$(printf 'n%s\n' 1 2 3 | grep -v "$(leader)" | xargs)
  }
  steady

  # The command line, directly and through the root session.
  for run in playdead "as_tester playdead"; do
    ends 0 $run partition leader followers --nodes nodes.toml --dry-run --json
    [ "$(jq -rn 'input.groups | map(join(" ")) | join("/")' <<<"$said")" = "$(leader)/$others" ]
    ends 0 $run partition --isolate followers --nodes nodes.toml --dry-run --json
    [ "$(jq -rn 'input.groups[0] | join(" ")' <<<"$said")" = "$others" ]
    for command in "dead-process followers --node app --dry-run" "dead-host --node followers --dry-run" \
      "dead-host followers --dry-run" "probe followers:2379 --node app --only connect" \
      "drill followers:2379 --node app --dry-run -- true"; do
      ends 0 $run ${command/ / --nodes nodes.toml }
      [ "$(grep -o '10\.0\.0\.[123]\b' <<<"$said" | sort -u | xargs)" = "${others//n/10.0.0.}" ]
    done
  done

  ends 0 scenario 'expect = { quorum = ["leader", "followers"], live = "a-follower", from = "leader" }' \
    'run = { command = "echo $PLAYDEAD_NODE >where", node = "leader" }' \
    'expect.probe = "followers:2379 --node leader --only connect --expect alive"' \
    'pick = { as = "x", of = "followers" }' 'run.command = "echo {{x}} >picked"' \
    'restart = { nodes = "followers", ready = "quorum" }' 'kill = "followers", for = "1ms"'
  says "leader = $(leader)" "followers = ${others/ /, }"
  twice=$(xargs -n 1 <<<"$others $others" | sort | xargs)
  [ "$(cat where)/$(called stop)/$(called kill)/$(called start)" = "$(leader)/$others/$others/$twice" ]
  grep -w "$(cat picked)" <<<"$others"

  # A follower that is down is still a follower.
  steady
  ends 3 scenario 'fault = "dead-host --node a-follower"' 'expect.quorum = "followers"' 'expect.quorum = "a-follower"'
  says "FAILED step 2 " "FAILED step 3 " "has no quorum"

  # Without its followers there is no leader to define them.
  steady
  rm calls
  ends 3 scenario 'pause = "followers"' 'wait.no-quorum = "followers"' 'expect.live = "leader"' 'resume = "followers"'
  says "step 3 (line 4), expect live: leader: no known leader"
  [ "$(called pause)/$(called resume)" = "$others/$others" ]

  # After the election they are the same nodes, and after healing they are looked up again.
  steady
  ends 0 scenario 'partition = "leader followers"' 'wait = { leader = "followers", quorum = "followers" }' 'heal = "all"' \
    'wait.steady = "1s"' 'pick = { as = "new", of = "leader" }' 'kill = "followers"' 'run.command = "! grep kill.{{new}} calls"'

  for i in 1 2 3; do echo "nodes.n$i = { via = 'ip netns exec n$i', check = 'etcd' }"; done >nodes.toml
  steady
  ends 0 scenario 'partition = "--isolate followers --no-require-hits"' 'expect = { not-able = "minority", live = "majority", within = "20s" }'
  says "majority = ${others/ /, }" "minority = $(leader)"

  for claim in 'leader = "leader"' 'not-leader = "followers"' 'not-leader = "a-follower"'; do
    ends 2 scenario "expect.$claim"
    says "$claim holds for any leader"
  done
  ends 2 scenario 'run = { command = "true", node = "followers" }'
  says "use a-follower"
}

test_nodes_hosts_and_picked_words_keep_these_names() {
  define_commands
  hosts 4
  for i in 1 2 3; do start_etcd $i 3; done
  printf 'nodes.%s = { netns = "n%s", %s }\n' majority 1 "$member" minority 2 "$member" followers 3 "$member" >nodes.toml
  becomes 'followers:yes/yes majority:yes/yes minority:yes/yes'
  ends 0 scenario 'expect.live = "minority"' 'kill = ["followers", "majority"]' \
    'pick = { as = "x", of = "minority" }' 'stop = "{{x}}"'
  [ "$(called kill)/$(called stop)" = "followers majority/minority" ]
  ends 0 playdead partition --isolate followers --nodes nodes.toml --dry-run --json
  jq -en 'input.groups[0] == ["followers"]' <<<"$said"

  nodes 3 "$member"
  echo 'nodes.app.netns = "n4"' >>nodes.toml
  mkdir -p /etc/netns/n4
  printf '10.0.0.%s\n' '71 followers' '72 minority' >/etc/netns/n4/hosts
  ends 0 playdead dead-host followers --node app --nodes nodes.toml --dry-run
  says 10.0.0.71
  ends 0 scenario 'fault = "dead-host followers minority --node app --no-require-hits"'
  says "minority resolves as a host name"
  ends 0 playdead run scenario.toml --dry-run
  says 10.0.0.71 10.0.0.72
  rm -r /etc/netns/n4

  ends 0 scenario 'repeat = { times = 6, steps = [{ pick = { as = "how", of = ["majority", "halves"] } },
  { partition = "--split {{how}} --no-require-hits", for = "1ms" }] }'
  says "partition --split majority" "partition --split halves"

  nodes 3
  ends 2 scenario 'kill = "all"'
  says "no node has a health check"
}
