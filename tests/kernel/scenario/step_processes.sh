#!/usr/bin/env bash
# The processes that steps leave running last until the end of the run, and no longer.

source "$TESTS/kit/src/cluster.sh"

set_up() {
  hosts 1
  nodes 1
  # count N: the number of `sleep N` processes.
  printf '#!/bin/sh\npgrep -cfx "sleep $1" || true\n' >/run/bin/count
  # server NAME: writes NAME.up, and at SIGTERM takes a moment to write NAME.down if the work directory still exists.
  cat >/run/bin/server <<'END'
#!/bin/sh
trap 'sleep 0.3; [ -d "${PLAYDEAD_WORK:-/}" ] && echo >>"$1.down"; exit' TERM
: >"$1.up"
while :; do sleep 0.05; done
END
  chmod 755 /run/bin/count /run/bin/server
  has() { [ "$(count "$2")" = "$1" ]; }
  until_count() { echo "wait.command = '[ \$(count $2) = $1 ]'"; }
  spawners='sleep 987 & nohup sleep 987 & timeout 999 sleep 987 & setsid sleep 987 & env -i sleep 987 & env -i timeout 999 sleep 987 &'
}

test_they_last_for_later_steps_and_end_however_the_run_ends() {
  set_up
  ending() { scenario "run.command = '$spawners'" "$(until_count 6 987)" "run.command = '$1'"; }
  ends 0 ending true
  has 0 987
  ends 3 ending false
  has 0 987
  ends 1 ending 'kill -TERM $PPID; sleep 987'
  has 0 987
  # `ends` waits for the guard, which shares the runner's stderr.
  ends 137 ending 'kill -KILL $PPID; sleep 987'
  has 0 987
}

# tier: slow
test_every_kind_of_step_command_is_covered() {
  set_up
  both='setsid sleep 987 & env -i timeout 999 sleep 987 &'
  ends 0 scenario "run = { command = '$both', node = 'n1' }" "run = { command = '$both', background = true }" \
    "run = { command = '$both wait', background = true, keeps-running = true }" "wait.command = '$both'" "expect.command = '$both'" \
    "pick = { as = 'x', command = '$both echo 1' }" "$(until_count 12 987)" "run.command = '$both'"
  has 0 987
  detached="exec >/dev/null 2>&1; $both until [ \$(count 987) -ge 2 ]; do sleep 0.05; done; touch ran"
  nodes 1 'check.command = "true"'
  ends 3 playdead storm --nodes nodes.toml --every 10m --quiet-end 60s -- sh -c "$detached"
  rm ran
  has 0 987
  ends 3 playdead drill 10.0.0.1 --settle 300ms --kinds dead-host -- sh -c "$detached"
  rm ran
  has 0 987
}

# tier: slow
test_they_get_sigterm_and_then_sigkill_before_the_nodes_are_restored() {
  set_up
  nodes 1 'check.command = "test ! -e off", commands = { pause = "touch off", resume = "rm off; echo $(cat *.down | wc -l) $(count 987) >restored" }'
  ending() {
    rm -f ./*.up ./*.down restored
    scenario 'pause = "n1"' 'run.command = "server a & setsid server b & server stopped & echo $! >pid"' \
      'run = { command = "server c & wait", background = true, keeps-running = true }' "run.command = 'trap \"\" TERM; sleep 987 &'" \
      "$(until_count 1 987)" 'wait.command = "[ $(ls *.up | wc -l) = 4 ]"' "run.command = 'kill -STOP \$(cat pid); $1'"
  }
  ends 0 ending true
  [ "$(cat restored)" = "4 0" ]
  ends 137 ending 'kill -KILL $PPID'
  [ "$(cat restored)" = "4 0" ]
}

test_what_node_commands_and_then_start_keeps_running() {
  set_up
  daemon='sleep 986 >/dev/null 2>&1 &'
  nodes 1 "check.command = 'test ! -e off', commands = { kill = 'touch off', start = 'rm off; $daemon' }"
  ending() {
    scenario 'run.command = "sleep 987 &"' 'kill = "n1"' 'start = "n1"' 'kill = "n1"' \
      "fault = \"hush 10.0.0.1:80 --node n1 --no-require-hits --then '$daemon'\"" "run.command = '$1'"
  }
  ends 0 ending true
  has 0 987
  eventually has 3 986
  ends 137 ending 'kill -KILL $PPID'
  has 0 987
  eventually has 6 986
}

test_a_nested_run_still_restores_its_nodes() {
  set_up
  nodes 1 "check.command = 'test ! -e off', commands = { kill = 'touch off', start = 'rm off; sleep 0.5; sleep 986 >/dev/null 2>&1 &' }"
  echo 'steps = [{ kill = "n1" }, { run.command = "setsid sleep 987 & kill -KILL $PPID" }]' | cat - nodes.toml >inner.toml
  ends 0 scenario 'run = { command = "playdead run inner.toml --privileged", exit = 137 }'
  eventually has 1 986
  has 0 987
}

# tier: slow
test_the_id_of_a_finished_command_is_reserved_or_forgotten() {
  set_up
  # Tries to give the ID of the first step's shell to an unrelated session.
  reuse() {
    eventually test -e waiting
    echo $(($(cat shell) - 1)) >/proc/sys/kernel/ns_last_pid
    setsid sleep 986 >/dev/null 2>&1 &
    touch reused
  }
  total=0
  for first in "command = 'echo \$\$ >shell'" "command = 'echo \$\$ >shell; sleep 0.2 &'" "command = 'echo \$\$ >shell', background = true"; do
    for last in true 'kill -KILL $PPID'; do
      rm -f waiting reused
      reuse &
      code=137
      [ "$last" != true ] || code=0
      ends $code scenario "run = { $first }" 'sleep = "500ms"' \
        "run.command = ': >waiting; until [ -e reused ]; do :; done; $last'"
      wait $!
      eventually has $((++total)) 986
    done
  done
}

test_finished_shells_do_not_pile_up() {
  set_up
  ends 0 scenario 'repeat = { times = 20, steps = [{ run.command = "sleep 987 &" }] }' "$(until_count 20 987)" \
    "run.command = 'pkill -fx \"sleep 987\"'" "$(until_count 0 987)" 'wait.command = "! pgrep -r Z -P $PPID"'
}

# tier: slow
test_they_end_on_a_remote_node_whose_processes_the_runner_cannot_see() {
  set_up
  cat >relay.py <<'END'
import os, socket, subprocess, sys, threading
def serve(client):
    words, files, _, _ = socket.recv_fds(client, 4096, 3)
    code = subprocess.call(["ip", "netns", "exec", "n1", *words.split(b"\0")], stdin=files[0], stdout=files[1], stderr=files[2])
    for file in files: os.close(file)
    with client: client.send(bytes([code & 255]))
relay = socket.socket(socket.AF_UNIX)
if sys.argv[1:]:
    relay.connect("relay")
    socket.send_fds(relay, ["\0".join(sys.argv[1:]).encode()], [0, 1, 2])
    sys.exit(relay.recv(1)[0])
relay.bind("relay"); relay.listen()
while True: threading.Thread(target=serve, args=[relay.accept()[0]]).start()
END
  spawn 1 relay python3 relay.py
  eventually test -S relay
  echo "nodes.n1 = { via = 'python3 relay.py', check.command = 'test ! -e off', commands = { kill = 'touch off', start = 'rm off; sleep 986 >/dev/null 2>&1 &' } }" >nodes.toml
  playdead() { unshare --pid --fork --mount-proc bash -o pipefail -c '"$PLAYDEAD" "$@" 2>&1 | cat' - "$@"; }
  ending() {
    rm -f a.up a.down
    scenario 'kill = "n1"' 'start = "n1"' \
      "run = { node = 'n1', command = 'server a & setsid sleep 987 & trap \"\" TERM; sleep 987 &' }" \
      "wait = { node = 'n1', command = '[ -e a.up ] && [ \$(count 987) = 2 ]' }" "run.command = '$1'"
  }
  ends 0 ending true
  eventually has 0 987
  [ -e a.down ]
  has 1 986
  ends 137 ending 'kill -KILL $PPID'
  eventually has 0 987
  [ -e a.down ]
  has 2 986
  ends 0 ending 'rm relay'
  says 'processes of steps may remain on `python3 relay.py`'
}

test_they_end_when_the_steps_run_as_the_sudo_user() {
  source "$TESTS/kit/src/sudo.sh"
  set_up
  sudoers "tester ALL=(root) NOPASSWD: ALL"
  echo "steps = [{ run.command = '$spawners' }, { wait.command = '[ \$(pgrep -u tester -cfx \"sleep 987\") = 6 ]' }]" |
    cat - nodes.toml >sudo.toml
  ends 0 as_tester sudo "$PLAYDEAD" run sudo.toml
  has 0 987
}

test_a_background_command_must_exit_within_its_time_limit() {
  set_up
  background() { scenario "run = { command = '$1', background = true, within = '$2' }" "${@:3}"; }
  is_gone='wait.command = "[ -s shell ] && ! grep -q State:.[^Z] /proc/$(cat shell)/status"'
  ends 3 background 'echo $$ >shell; sleep 987' 500ms "$is_gone"
  says "still running after"
  has 0 987
  ends 0 scenario 'run = { command = "echo up; sleep 987", background = true, output = "up", within = "1h" }' 'sleep = "0s"'
  rm shell
  ends 0 background 'echo $$ >shell' 2s "$is_gone" 'sleep = "2s"'
}
