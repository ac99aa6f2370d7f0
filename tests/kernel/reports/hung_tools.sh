#!/usr/bin/env bash
# A tool that never answers ends in one error line, and never counts as an answer.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# fake PROGRAM SCRIPT
fake() {
  printf '#!/bin/sh\n%s\n' "$2" >"/run/bin/$1"
  chmod 755 "/run/bin/$1"
}

no_such_container='echo "Error: No such container: db" >&2; exit 1'
hang='sleep 1000 & wait'

has_no_hung_tool() { not pgrep -fx 'sleep 1000'; }

# times_out PROGRAM COMMAND...: runs the command in the background. One time limit must be enough for it.
times_out() {
  (
    ends 1 timeout 85 "${@:2}"
    says "$1 did not respond within"
    [[ $said != *$'\n'* && $said != *running* ]] || fail "${*:2} prints: $said"
  ) &
  jobs+=($!)
}

wait_for_jobs() {
  local job
  for job in "${jobs[@]}"; do wait "$job"; done
}

# tier: slow
test_a_hung_tool_is_an_error_on_every_path() {
  hosts 1
  fake docker "[ \"\$HUNG\" = podman ] || { $hang; }; $no_such_container"
  fake podman "[ \"\$HUNG\" != podman ] || { $hang; }; $no_such_container"
  fake kubectl "$hang"
  printf 'nodes.%s = { container = "%s", check = "etcd" }\n' a a b b c c >nodes.toml
  mkdir project
  touch project/compose.yaml

  jobs=()
  for user in env as_tester; do
    times_out docker $user "$PLAYDEAD" status --container db
    times_out podman $user env HUNG=podman "$PLAYDEAD" status --container db
    times_out docker $user "$PLAYDEAD" dead-host 10.0.0.1 --container db -- touch ran
    times_out docker $user "$PLAYDEAD" status --nodes nodes.toml
    times_out docker $user "$PLAYDEAD" quorum --nodes nodes.toml
    times_out docker $user "$PLAYDEAD" quorum --compose project
    times_out kubectl $user "$PLAYDEAD" quorum --kube statefulset/db
    printf '%s\n' '{"do": "status", "container": "db"}' '{"do": "status"}' | $user "$PLAYDEAD" session >"replies-$user" &
    jobs+=($!)
  done
  wait_for_jobs

  for user in env as_tester; do
    jq -es '.[0].code == 1 and (.[0].error | contains("docker did not respond")) and (.[1] | has("ok"))' "replies-$user"
  done
  [ ! -e ran ]
  has_no_rules
  eventually has_no_hung_tool
}

test_a_process_that_an_engine_leaves_behind_does_not_delay_its_answer() {
  fake docker "sleep 1000 & $no_such_container"
  fake podman "$no_such_container"
  for user in env as_tester; do
    ends 1 $user "$PLAYDEAD" status --container db
    says 'no running container named "db"'
  done
  kill $(pgrep -fx 'sleep 1000')
  eventually has_no_hung_tool
}

test_a_hung_engine_ends_when_playdead_is_killed() {
  fake docker 'exec sleep 1000'
  "$PLAYDEAD" status --container db &
  eventually pgrep -fx 'sleep 1000'
  kill -KILL $!
  eventually has_no_hung_tool
}
