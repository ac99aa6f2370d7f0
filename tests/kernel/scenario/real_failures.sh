#!/usr/bin/env bash
# A kill, stop, pause or restart counts only if the member's process shows it.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/scenario/helpers.sh"

check='check.http = "/", client-port = 8080'
# As with a supervisor that is faster than any check.
supervised='control-server kill; control-server start'

# commands [VERB COMMAND]: writes nodes.toml. The commands for all other verbs work.
commands() {
  local verb command list=
  for verb in kill stop start pause resume; do
    command="control-server $verb"
    [ "$verb" != "${1:-}" ] || command=$2
    list+=", $verb = 'echo $verb \$PLAYDEAD_NODE >>/run/work/calls; $command'"
  done
  nodes 2 "${check:+$check, }commands = { ${list#, } }"
  : >calls
}

calls_are() { [ "$(xargs <calls)" = "$1" ] || fail "calls: $(xargs <calls)"; }
control() { PLAYDEAD_NODE=$2 control-server "$1"; }
make_remote() { sed -i 's/netns = "/via = "ip netns exec /' nodes.toml; }
keep_only_address() { sed -i 's/netns = "n2"/addresses = ["10.0.0.2"]/' nodes.toml; }

# The cases wait side by side, since none of them changes the server.
# tier: slow
test_a_command_without_effect_fails_its_step() {
  # fails VERB STEP [EDIT]
  fails() {
    cd "$(mktemp -d -p .)" || fail
    commands "$1" true
    "${3:-true}"
    ends 3 scenario "$2" 'run.command = "touch continued"'
    says "n2 still " "after its $1 command; check nodes.n2.commands.$1"
    [ ! -e continued ] || fail "the run continued"
  }
  fails kill 'kill = "n2"' &
  fails kill 'kill = "n2"' make_remote &
  fails kill 'kill = "n2"' keep_only_address &
  check='check.command = "true"' fails kill 'kill = "n2"' &
  fails stop 'restart = { nodes = "n2", ready = "live" }' &
  wait
}

# tier: slow
test_a_fault_does_not_confirm_a_kill() {
  steps=('fault = "dead-process n2:8080 --no-require-hits"' 'kill = "n2"' 'start = "n2"')
  commands kill true
  ends 3 scenario "${steps[@]}"
  says "n2 still listens on its port"
  commands kill "$supervised"
  ends 3 scenario "${steps[@]}"
  says "n2 did not stay down"
  commands
  ends 0 scenario "${steps[@]}"
}

# tier: slow
test_a_kill_is_confirmed_behind_a_proxy_that_keeps_the_port() {
  daemon proxy.log ip netns exec n2 python3 -c '
import contextlib, socket
server = socket.create_server(("", 9090))
while True:
    with contextlib.suppress(OSError), server.accept()[0] as client, socket.create_connection(("127.0.0.1", 8080)) as member:
        if request := client.recv(65536):
            member.sendall(request)
            member.shutdown(socket.SHUT_WR)
            client.sendall(member.makefile("rb").read())'
  eventually curl -f 10.0.0.2:9090
  check=${check/8080/9090} commands
  ends 0 scenario 'kill = "n2"' 'start = "n2"'
  [[ $said != *"cannot confirm"* ]]
}

test_a_killed_member_must_stay_down_until_its_start() {
  commands kill "$supervised"
  ends 3 scenario 'kill = "n2"' 'start = "n2"'
  says "n2 did not stay down after the kill in step 1"
  ends 3 scenario 'kill = "n2"'
  says "n2 came back after the kill in step 1" 'add `wait.live = "n2"`'
  commands
  ends 0 scenario 'kill = "n2"' 'start = "n2"'
}

# tier: slow
test_every_way_to_end_an_outage_checks_that_it_lasted() {
  restart='restart = { nodes = "n2", ready = "live" }'
  commands kill "$supervised"
  ends 3 scenario 'kill = "n2"' "$restart"
  says "n2 did not stay down"
  ends 0 scenario 'kill = "n2"' 'wait.live = "n2"' "$restart"
  for kind in kill hush; do
    ends 3 playdead storm --nodes nodes.toml --kinds $kind --every 200ms --for 20s
    says "did not stay down"
  done
  make_remote
  ends 3 scenario 'kill = "n2", for = "1ms"'
  says "n2 did not stay down"

  commands stop "$supervised"
  ends 3 scenario 'stop = "n2"'
  says "n2 did not stay down after the stop"

  # A crash loop.
  commands
  ends 3 scenario 'kill = "n2"' 'run = { command = "control-server start", node = "n2" }' 'wait.live = "n1"' \
    'run = { command = "control-server kill", node = "n2" }' 'start = "n2"'
  says "n2 did not stay down"

  for edit in make_remote keep_only_address; do
    commands
    $edit
    ends 0 scenario 'kill = "n2", for = "1ms"' 'pause = "n2", for = "1ms"' "$restart"
  done
}

# tier: slow
test_a_paused_member_must_be_silent_until_it_is_resumed() {
  commands pause true
  ends 3 scenario 'pause = "n2", for = "2s"'
  says nodes.n2.commands.pause
  commands
  ends 3 scenario 'pause = "n2"' 'run = { command = "control-server resume", node = "n2" }' 'sleep = "2s"' 'resume = "n2"'
  says "n2 did not stay down after the pause in step 1"
  ends 0 scenario 'pause = "n2", for = "1500ms"'
}

test_a_failure_that_cannot_be_confirmed_fails_its_step() {
  for verb in kill stop pause; do
    check='' commands $verb true
    sed -i 's/control-server [a-z]*/true/g' nodes.toml
    ends 3 scenario "$verb = 'n2'"
    says "cannot confirm the $verb of n2" 'the node has no `check`; set nodes.n2.check'
  done
  commands kill true
  control kill n2
  ends 3 scenario 'kill = "n2"'
  says "cannot confirm the kill of n2: it was already down"
}

# tier: slow
test_a_restart_stops_each_node_that_runs() {
  restart='restart = { nodes = "n1,n2", ready.command = "curl -sf localhost:8080" }'
  commands
  control kill n2
  ends 0 scenario "$restart"
  calls_are "stop n1 start n1 start n2"
  commands
  ends 0 scenario 'kill = "n1"' 'pause = "n2"' "$restart"
  calls_are "kill n1 pause n2 start n1 resume n2 stop n2 start n2"
  commands stop "$supervised"
  ends 0 scenario "$restart"
  says "n2 has restarted by itself"

  check='' commands stop true
  sed -i 's/control-server start/true/' nodes.toml
  ends 3 scenario "$restart"
  says 'cannot confirm the stop of n1'
  check='' commands stop false
  ends 1 scenario "$restart"
  says "cannot stop n1"

  commands
  sed -i "s/stop = '[^']*', //" nodes.toml
  ends 0 scenario 'kill = "n1"' "$restart"
  calls_are "kill n1 start n1 kill n2 start n2"
  nodes 2 'commands.start = "true"'
  not scenario "$restart" &>log
  grep "no stop command" log
}

# tier: slow
test_a_member_that_was_dead_before_the_run_is_no_evidence_of_a_fault() {
  commands
  ends 0 scenario 'fault = "dead-process n2:8080 --no-require-hits"' 'expect = { no-quorum = "n2", not-live = "n2" }'
  control kill n2
  useless='fault = "dead-host 10.0.0.9 --node n1"'
  ends 3 scenario "$useless" 'expect.no-quorum = "n2"' 'expect = { not-live = "n2", from = "n1" }' \
    'expect = { no-quorum = "n2", stays = "100ms" }'
  [ "$(grep -c '^FAILED step.*n2 has been down since before the run' <<<"$said")" = 3 ] || fail "$said"

  # Without n2, n1 never had a majority.
  routes 1 "/ 503"
  ends 3 scenario "$useless" 'expect.no-quorum = "n1"'
  says "n2 has been down since before the run"
  keep_only_address
  ends 3 scenario "$useless" 'expect = { not-live = "n2", from = "n1" }'
  says "n2 has been down since before the run"
}

# tier: slow
test_a_scenario_may_start_with_members_down() {
  commands
  echo 'telemetry.on = false' >>nodes.toml
  fault='fault = "dead-process n1:8080 --no-require-hits"'
  control kill n2
  ends 0 scenario 'expect.not-live = "n2"' "$fault" 'expect.no-quorum = "n2"'
  control kill n1
  commands start true
  ends 3 scenario "$fault" 'expect.no-quorum = "all"' 'restart = { nodes = "all", ready.command = "true" }'
  says "n1, n2 have been down since before the run"
  commands
  echo 'telemetry.on = false' >>nodes.toml
  ends 0 scenario 'start = "n1"' "$fault" 'expect.no-quorum = "n1"' 'expect.no-quorum = "n2"'
  ends 0 scenario "$fault" 'expect.not-live = "n2"' 'start = "n2"' 'kill = "n2"' 'expect.not-live = "n2"'

  commands start true
  control kill n2
  ends 3 scenario 'restart = { nodes = "n2", ready.command = "true" }' "$fault" 'expect.no-quorum = "n2"'
  says "n2 has been down since before the run"
}

# tier: slow
test_a_kill_needs_one_node_that_was_up_and_may_await_a_supervisor() {
  commands kill "$supervised"
  ends 0 scenario 'kill = "n2"' 'wait.live = "n2"'

  commands kill 'control-server kill || true'
  ends 3 scenario 'kill = "n2"' 'kill = "n2"'
  says "cannot confirm the kill of n2: it was already down"
  ends 0 scenario 'kill = "n2"' 'kill = "all"' 'start = "all"'
}

# tier: slow
test_a_resume_or_start_needs_an_effect() {
  commands
  ends 0 scenario 'pause = "n2", for = "1ms"' 'kill = "n2", for = "1ms"'
  for verbs in pause:resume kill:start; do
    undo=${verbs#*:}
    commands "$undo" true
    ends 3 scenario "${verbs%:*} = 'n2', for = '1ms'"
    says "cannot confirm the $undo of n2: it does not"
    control "$undo" n2
  done
}

# tier: slow
test_an_unplug_must_cut_off_the_member() {
  # unconfirmed FIELDS REASON
  unconfirmed() {
    nodes 2 "$1 commands = { unplug = 'true', plug = 'true' }"
    ends 3 scenario 'unplug = "n2"'
    says "cannot confirm the unplug of n2: $2"
  }
  unconfirmed '' 'the node has no `check`'
  unconfirmed "$check," 'no other member checks its `peer-port`'
  unconfirmed "$check, peer-port = 8080," 'another member still reaches it'
  nodes 2 "$check, peer-port = 8080, commands = { unplug = 'ip link set p2 down', plug = 'ip link set p2 up' }"
  ends 0 scenario 'unplug = "n2", for = "1ms"'
}
