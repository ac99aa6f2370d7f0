#!/usr/bin/env bash
# `playdead lab`, as its users run it: real namespaces, real etcd. Needs root and etcd, and fails without.

source "$TESTS/kit/src/cluster.sh"

test_signals_reach_an_etcd_that_a_wrapper_starts_without_exec() {
  mkdir bin
  printf '#!/bin/sh\n%s "$@"\nexit $?\n' "$(command -v etcd)" >bin/etcd
  chmod 755 bin/etcd
  PATH=$PWD/bin:$PATH ends 0 playdead lab up --etcd 1 --heartbeat-interval 50
  ports() { ip netns exec lab-etcd1 ss -Hltnp; }
  is_paused() { grep -q '^State:.T' "/proc/$(ports | grep -o 'pid=[0-9]*' | sed -n '1s/pid=//p')/status"; }
  ends 0 playdead lab pause etcd1
  eventually is_paused
  ends 0 playdead lab resume etcd1
  ends 1 is_paused
  for verb in kill stop; do
    ends 0 playdead lab $verb etcd1
    ends 0 ports
    [ -z "$said" ]
    ends 0 playdead lab start etcd1
    eventually playdead lab exec agent -- etcdctl --endpoints etcd1:2379 put key value
  done
  ends 0 playdead lab down --purge
}

test_actions_take_lists_roles_and_all_as_a_scenario_does() {
  states() { playdead lab status --json | jq -r '[.labs[0].nodes[] | .etcd.state // empty] | join(" ")'; }
  ends 0 playdead lab up
  leader=$(playdead quorum --wait 60s --json | jq -r .quorum.leader)
  ends 0 playdead lab kill leader
  says "killed lab/$leader "
  [[ $(states | grep -o dead) = dead ]]
  ends 0 playdead lab start all
  [[ $said = "started lab/$leader "* && $said != *$'\n'* ]]

  ends 0 playdead quorum --wait 60s
  ends 0 playdead lab pause lab/followers,a-follower
  [ "$(grep -c paused <<<"$said")" = 2 ]
  ends 0 playdead lab resume all
  ends 0 playdead lab kill etcd1,etcd3
  [ "$(states)" = 'dead runs dead' ]
  ends 2 playdead lab start etcd1,
  ends 1 playdead lab start etcd1,etcd9
  [ "$(states)" = 'dead runs dead' ]
  ends 0 playdead lab start etcd1,etcd3

  # A member that has crashed by itself must not go unnoticed.
  ends 0 playdead lab kill etcd2
  ends 1 playdead lab kill all
  says 'etcd is not running on etcd2'
  ends 0 playdead lab start all
  echo 'steps = [{ kill = "etcd2" }, { kill = "all" }]' >twice.toml
  ends 1 playdead run twice.toml
  says 'etcd is not running on etcd2'
  echo 'steps = [{ start = "all" }]' >no-effect.toml
  ends 1 playdead run no-effect.toml
  says 'etcd is already running'

  ends 0 playdead lab unplug agent,etcd2
  ends 0 playdead lab plug all
  [ "$said" = $'plugged lab/agent\nplugged lab/etcd2' ]

  cat >words.toml <<'END'
steps = [
  { wait.quorum = "all" },
  { kill = "etcd1,etcd2" },
  { expect.not-live = "etcd1, etcd2" },
  { start = "all" },
  { wait.steady = "1s" },
  { pick = { as = "old", of = "leader" } },
  { fault = "dead-host leader" },
  { wait.not-leader = "{{old}}" },
]
END
  ends 0 playdead run words.toml --out record
  [[ $said != *'cannot '* ]] || fail "$said"
  [ "$(cd record/logs && echo *)" = 'etcd1.log etcd2.log etcd3.log' ]
  ends 0 playdead lab down --purge
}
