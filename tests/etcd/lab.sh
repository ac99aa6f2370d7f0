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

# wrap_etcd FILE COMMAND: writes an etcd that runs COMMAND for --version, and the real one otherwise.
wrap_etcd() {
  mkdir -p "$(dirname "$1")"
  printf '#!/bin/sh\ncase "$*" in *--version) %s; exit ;; esac\nexec %s "$@"\n' "$2" "$(command -v etcd)" >"$1"
  chmod 755 "$1"
}

test_up_prints_the_etcd_that_it_started_and_sudo_needs_etcd_binary() {
  local installed version
  source "$TESTS/kit/src/sudo.sh"
  sudoers 'Defaults secure_path="/usr/sbin:/usr/bin"' 'root ALL=(ALL) NOPASSWD: ALL'
  version=$(/usr/bin/etcd --version | sed -n 's/^etcd Version: //p')
  installed="started etcd $version (/usr/bin/etcd)"
  wrap_etcd 'my bin/etcd' 'echo "etcd Version: 9.8.7-rc.1"'
  PATH="$PWD/my bin:$PATH"

  ends 0 sudo "$PLAYDEAD" lab up --etcd 1 --heartbeat-interval 50
  says $'\n'"$installed"$'\nquorum after '
  ends 1 sudo "$PLAYDEAD" lab up --etcd-binary "$(command -v etcd)"
  [[ $said = *'already exists'* && $said != *started* ]] || fail "$said"
  ends 0 playdead lab down --purge

  ends 0 sudo "$PLAYDEAD" lab up --etcd 1 --heartbeat-interval 50 --etcd-binary "$(command -v etcd)"
  says "started etcd 9.8.7-rc.1 ($PWD/my bin/etcd)"
  ends 0 playdead lab down --purge
}

# Sets $fault and $removal to the commands that the last `ends` has suggested.
read_suggestions() {
  fault=$(sed -n '/looks dead, run:$/ { n; p }' <<<"$said")
  removal=$(sed -n '/to remove the lab, run:$/ { n; p }' <<<"$said")
}

test_a_sudo_user_can_paste_the_commands_that_up_suggests() {
  source "$TESTS/kit/src/sudo.sh"
  sudoers 'tester ALL=(ALL) NOPASSWD: ALL'
  install -D "$PLAYDEAD" 'my bin/playdead'
  # Neither another lab nor a nodes file may get the fault.
  playdead lab up --etcd 1 --heartbeat-interval 50
  printf '%s\n' 'nodes.etcd1.addresses = ["10.77.0.99"]' 'nodes.agent.netns = "lab-agent"' >playdead.toml

  ends 0 as_tester sudo 'my bin/playdead' lab up --etcd 1 --heartbeat-interval 50 --lab second
  read_suggestions
  [[ $fault != *sudo* ]] || fail "$fault"
  ends 28 as_tester sh -c "$fault"
  says '(10.77.0.11, fd77::11): active in second-agent' 'curl: (28)' 'playdead: tested: hit by '
  has_no_rules

  ends 0 as_tester sh -c "$removal"
  says 'removed lab "second"'
  playdead lab down --purge --lab second
  playdead lab down --purge
}

test_root_without_sudo_or_curl_can_paste_the_commands_that_up_suggests() {
  local etcd
  etcd=$(command -v etcd)
  ends 0 env PATH=/run/bin playdead lab up --etcd 1 --heartbeat-interval 50 --etcd-binary "$etcd"
  read_suggestions
  ends 0 env PATH=/run/bin /bin/sh -c "$fault"
  says 'connect  silence' 'tested: hit by the command'
  ends 0 env PATH=/run/bin /bin/sh -c "$removal"
  says 'removed lab "lab"'
  playdead lab down --purge
}

test_a_script_gets_no_suggestions_on_stderr_or_with_json() {
  playdead lab up --etcd 1 --heartbeat-interval 50 >/dev/null 2>stderr
  prints_nothing cat stderr
  playdead lab down --purge
  ends 0 playdead lab up --etcd 1 --heartbeat-interval 50 --json
  [[ $said != *'lab down'* ]] || fail "$said"
  playdead lab down --purge
}

test_an_etcd_from_a_relative_path_entry_restarts_from_any_directory() {
  wrap_etcd bin/etcd 'echo "etcd Version: 9.8.7"'
  PATH=bin:$PATH playdead lab up --etcd 1 --heartbeat-interval 50 --json >up.json
  jq -e --arg path "$PWD/bin/etcd" '.etcd == {path: $path, version: "9.8.7"}' up.json
  ends 0 playdead lab kill etcd1
  ends 0 env -C / playdead lab start etcd1
  ends 0 playdead lab down --purge
}

test_a_mistyped_strict_variable_does_not_keep_a_lab_up() {
  playdead lab up --etcd 1 --heartbeat-interval 50
  PLAYDEAD_STRICT=ture ends 2 playdead lab down --purge
  says 'invalid PLAYDEAD_STRICT'
  prints_nothing ip netns list
}

test_an_odd_version_is_unknown_and_a_failing_one_creates_no_lab() {
  wrap_etcd $'odd\e[2J' "printf 'etcd Version: \\033[2J\\377\\n'"
  ends 0 playdead lab up --etcd 1 --heartbeat-interval 50 --etcd-binary $'odd\e[2J'
  says "started etcd of unknown version ($PWD/odd"
  [[ $said != *$'\e'* ]] || fail "$said"
  ends 0 playdead lab down --purge

  wrap_etcd silent true
  playdead lab up --etcd 1 --heartbeat-interval 50 --etcd-binary silent --json >up.json
  jq -e --arg path "$PWD/silent" '.etcd == {path: $path, version: null}' up.json
  ends 0 playdead lab down --purge

  wrap_etcd broken 'echo "no such library" >&2; false'
  ends 1 playdead lab up --etcd-binary broken
  says "$PWD/broken --version failed" 'no such library'
  prints_nothing ip netns list
}

# tier: slow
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

test_members_and_commands_get_less_of_a_busy_machine_than_the_callers_session() {
  local own
  own=$(</proc/self/autogroup)
  ends 0 playdead lab up --etcd 1 --heartbeat-interval 50
  ends 0 cat "/proc/$(pgrep -x etcd)/autogroup"
  says ' nice 5'
  echo 'steps = [{ run.command = "grep -w \"nice 5\" /proc/self/autogroup" }]' >scenario.toml
  ends 0 playdead run scenario.toml --lab lab
  [ "$(</proc/self/autogroup)" = "$own" ]
  ends 0 playdead lab down --purge
}
