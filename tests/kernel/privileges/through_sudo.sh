#!/usr/bin/env bash
# `playdead ... -- COMMAND` without a sudo prefix, against the real sudo.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

PREPARE_OPTIONS='{"dry-run": false, "is-step": false, "hit-check": "Required", "allows-no-hits": true}'

test_command_keeps_the_callers_environment_streams_and_exit_code() {
  hosts 1
  export VIRTUAL_ENV=/run/venv LD_LIBRARY_PATH=/run/lib PATH=/run/venv/bin:$PATH
  umask 027
  show='env -u PLAYDEAD_COMMAND | sort; id; pwd; umask; ulimit -n; ls /proc/self/fd; grep -E "^(Cap|NoNew|SigBlk)" /proc/self/status; cat'
  as_tester sh -c "$show" <<<input >direct
  as_tester playdead dead-host 10.0.0.1 --no-require-hits -- sh -c "$show" <<<input >wrapped
  diff direct wrapped
  ends 42 as_tester playdead dead-host 10.0.0.1 --no-require-hits -- sh -c 'exit 42'
  ends 127 as_tester playdead dead-host 10.0.0.1 --no-require-hits -- ./no-such-program
  SUDO_UID=$(id -u tester) ends 127 env PATH=/run/bin playdead dead-host 10.0.0.1 --no-require-hits -- pytest
  says "sudo replaces your PATH"
  ends 3 as_tester playdead dead-host 10.0.0.1 --require-hits -- true
  ends 0 as_tester playdead dead-host 10.0.0.1 --require-hits -- \
    playdead probe 10.0.0.1:80 --only connect --timeout 200ms --expect dead-host
  has_no_rules
}

# tier: slow
test_output_and_exit_code_equal_those_of_root() {
  hosts 3
  nodes 3 'check = { command = "true" }, client-port = 80'
  echo 'nodes.far = { via = "false", addresses = ["10.0.0.9"] }' | cat nodes.toml - >mixed.toml
  stable() { jq -RS 'fromjson? // "text" | objects | del(.. | objects | .since, .took_ms, .spread_ms, .start_monotonic_ms,
            .edges, .late_ms, .timer_ms, .drift_ms, .places)' <<<"$said"; }
  while read -r fault; do
    ends 0 playdead --json $fault --no-require-hits -- true
    stable >root.json
    grep -q '"name"' root.json
    ends 0 as_tester playdead --json $fault --no-require-hits -- true
    stable | diff root.json -
  done <<END
dead-process 10.0.0.1:80 --open-connections reset --connects-to 81 --netns n2 --netns n3
lossy 10.0.0.0/24 --percent 2.5 --per-connection --seed 7 --with 10.0.0.254 --direction to --pid 1
hung-process n1:80 --backlog 3 --nodes nodes.toml
unreachable n1 far:80 --code net --proto tcp --nodes mixed.toml --node n2
dead-host 10.0.0.1 --up 1m --down 1m --jitter 10 --seed 3
partition n1 n2,n3 --one-way --nodes nodes.toml
partition --split majority --seed 5 --nodes nodes.toml
END
  ends 1 as_tester playdead dead-host 10.0.0.1 --netns typo -- touch ran
  ends 2 as_tester playdead partition n1 typo --nodes nodes.toml -- touch ran
  for option in --privileged --user=nobody --netns=/run/netns/n1; do
    ends 4 as_tester playdead dead-host 10.0.0.1 $option -- touch ran
    says 'use sudo'
  done
  [ ! -e ran ]
  has_no_rules
}

# tier: slow
test_early_end_stops_the_command_and_fails_require_hits() {
  hosts 1
  start() {
    rm -f ready
    as_tester playdead dead-host 10.0.0.1 "$@" -- \
      bash -c 'trap "exit 0" TERM; echo >/dev/udp/10.0.0.1/9; touch ready; while sleep 0.05; do :; done' &
    eventually test -e ready
  }
  exits_with() {
    local code=0
    wait $! || code=$?
    [ $code = $1 ]
    eventually has_no_rules
  }
  start --require-hits
  playdead heal --no-require-hits
  exits_with 3
  start --require-hits
  kill -TERM $!
  exits_with 3
  start
  kill -KILL $(pgrep -u root -x playdead)
  exits_with 1
  start
  kill -KILL $!
  exits_with 137
  start --up 1m --down 1m
  kill -KILL $!
  exits_with 137
}

test_then_command_runs_as_the_caller_and_its_failure_heals() {
  hosts 1
  ends 1 as_tester playdead hush 10.0.0.1:80 --then 'id -un >user; exit 9' -- touch ran
  says 'exit code 9'
  [ "$(cat user)" = tester ]
  [ ! -e ran ]
  has_no_rules
}

# tier: slow
test_denial_prints_a_sudoers_line_that_works() {
  hosts 1
  program='/run/my tools,v=1/playdead'
  install -D "$PLAYDEAD" "$program"
  # `sudo -n -l` would report success for this policy.
  sudoers 'tester ALL=(ALL) ALL' 'tester ALL=(root) NOPASSWD: /usr/bin/true'
  ends 4 as_tester "$program" dead-host 10.0.0.1 -- touch ran
  [ ! -e ran ]
  rule="tester ALL${said##*tester ALL}"
  request='{"do": "inject", "require-hits": false, "kind": "dead-host", "peers": ["10.0.0.1"]}'
  as_tester "$program" session <<<"$request" | jq -en --arg rule "$rule" \
    'input | .code == 4 and (.error | endswith($rule) and (contains("use sudo") | not))'
  sudoers "$rule"
  ends 0 as_tester "$program" dead-host 10.0.0.1 --no-require-hits -- true
  as_tester "$program" session <<<"$request" | jq -en input.ok

  # A rule for the installed playdead also serves a copy elsewhere.
  sudoers 'Defaults secure_path=/run/bin' 'tester ALL=(root) NOPASSWD: /run/bin/playdead session'
  ends 0 as_tester "$program" dead-host 10.0.0.1 --no-require-hits -- true

  # It must have the same version.
  rm /run/bin/playdead
  printf '%s\n' '#!/bin/sh' "jq -c --unbuffered '{ok: {version: \"9.1.0\"}}'" >/run/bin/playdead
  chmod 755 /run/bin/playdead
  sudoers 'Defaults secure_path=/run/bin:/usr/bin' 'tester ALL=(root) NOPASSWD: /run/bin/playdead session'
  for arguments in 'dead-host 10.0.0.1 -- true' doctor session; do
    ends 4 as_tester "$program" $arguments </dev/null
    says "sudo runs playdead 9.1.0, but this is $("$program" --version); install the same version"
  done
}

test_terminal_serves_the_password_prompt_and_then_the_command() {
  hosts 1
  usermod --password "$(openssl passwd -6 secret)" tester
  sudoers 'tester ALL=(ALL) ALL'
  echo 'echo ready; read -r line; echo "got $line"; exec sleep infinity' >client
  type_after() {
    eventually grep -q "$1" screen
    printf "$2"
  }
  ends 130 script -qefc 'exec as_tester playdead dead-host 10.0.0.1 -- sh client' screen < <(
    type_after 'password for tester' 'secret\n'
    type_after ready 'hello\n'
    type_after 'got hello' '\003'
  )
  says 'interrupted; waiting for the command to exit'
  has_no_rules
}

# tier: slow
test_session_runs_nothing_as_root_for_its_caller() {
  hosts 2
  # This policy has no secure_path, so the caller chooses which docker is found.
  printf '#!/bin/sh\necho "$(id -un) $DOCKER_HOST" >>/run/work/engines\n' >/run/bin/docker
  chmod 755 /run/bin/docker
  ln -s docker /run/bin/podman
  DOCKER_HOST=unix:///run/mine ends 1 as_tester playdead dead-host 10.0.0.1 --container db -- true
  [ "$(sort -u engines)" = 'tester unix:///run/mine' ]

  # The etcd member makes --split check the health of all members.
  hold() {
    jq -cn --argjson location "$1" '
                {addresses: [], client_port: 80, access: {server_names: []},
                 port_origins: {client: "user", peer: "user"}} as $node |
                {open: {"etcd-access": {server_names: []}, verbose: false, cluster: {"has-kube-pods": false, "other-names": "rejected", nodes: [
                    {location: {local: {netns: "n1"}}, servers: [], node: ($node + {name: "a", check: "etcd"})},
                    {location: $location, servers: [],
                     node: ($node + {name: "b", check: {command: "touch /run/work/ran"}})}]}}},
                {prepare: [{subject: {partition: {sides: {split: "halves"}, seed: 1, "one-way": false, separate: false,
                    lifetime: "Held", overrides: {replace: false, "allow-lockout": false, "allow-host-network": false}}}},
                    '"$PREPARE_OPTIONS"']},
                {commit: {}}
                | {do: "delegate", call: .}' | as_tester playdead session
  }
  spawn 2 web python3 -m http.server 80
  eventually bash -c ': </dev/tcp/10.0.0.2/80'
  hold '{"local": {"netns": "n2"}}' | jq -es 'length == 3 and all(has("ok"))'
  hold '{"via": {"words": ["touch", "/run/work/ran"], "directory": "/run/work"}}' | jq -en 'input.code == 2'
  hold '{"local": {"netns": "/root/secret"}}' | jq -en 'input.code == 4'
  [ ! -e ran ]
  has_no_rules
}

test_session_does_not_follow_a_path_given_as_a_lab_name() {
  jq -cn '{open: {"etcd-access": {server_names: []}, verbose: false, cluster: {"has-kube-pods": false, "other-names": {"in-lab": "/run/secret"}, nodes: []}}},
            {prepare: [{subject: {fault: {request: {kind: "dead-host", peers: ["10.0.0.1"]}, selectors: [{node: "etcd1"}], seed: 0}}},
                '"$PREPARE_OPTIONS"']}
            | {do: "delegate", call: .}' >request
  SUDO_UID=$(id -u tester) strace -fo trace -e trace=%file playdead session <request | jq -es '.[1].code == 1'
  grep -q /etc/netns trace
  ends 1 grep /run/secret trace
}

test_flap_is_active_when_the_command_starts() {
  ip link set lo up
  for user in env as_tester; do
    ends 0 $user playdead dead-host 127.0.0.9 --up 1m --down 1m --require-hits -- bash -c 'echo >/dev/udp/127.0.0.9/9'
  done
}

# Closing this many connections takes longer than starting a command.
# tier: slow
test_flap_has_closed_the_open_connections_when_the_command_starts() {
  ip link set lo up
  for user in env as_tester; do
    for kind in dead-process rebooted; do
      rm -f ready
      python3 -Ic 'import os, socket, time
server = socket.create_server(("127.0.0.9", 7000), backlog=400)
is_client = os.fork() == 0
if is_client: server.close()
kept = [socket.create_connection(("127.0.0.9", 7000)) if is_client else server.accept() for _ in range(400)]
if not is_client: open("ready", "w")
time.sleep(600)' &
      eventually test -e ready
      open='ss -Htn state established sport 7000 | wc -l'
      [ "$(sh -c "$open")" = 400 ]
      ends 0 $user playdead $kind 127.0.0.9:7000 --up 1m --down 1m --no-require-hits -- sh -c "echo open: \$($open)."
      says 'open: 0.'
      pkill -P $!
      kill $!
      wait $! || true
    done
  done
}
