#!/usr/bin/env bash
# Runs an example client under real failures and under `playdead drill`. Needs the helpers of tests/kit/src/cluster.sh
# and real_failures.sh.
#
# n1 to n3 are for servers, and n4 to n7 for clients. The test sets server_port and defines these functions:
#   start_server N   starts the server in nN, also after a crash
#   is_ready N       succeeds if the server in nN responds
#   client N         prints the command line of a client of the server in nN, which accepts --fixed after its first word
# If the client is a service, the test also sets request_url.
#
# An outcome is `pass`, or the limits that the client exceeded: `notice`, `recover` or `notice+recover`.

# The fixed clients notice a failure within 2 s, and the others not before it ends. TCP retransmits after about 6.5 s
# and 13 s, so a connection that survives the failure recovers within the limit even if the failure ends late.
down=5 notice_within=4 recover_within=9
request_url=

# The outcomes of a client that sends requests without a timeout.
# shellcheck disable=SC2034 # The tests use it.
without_timeout=(
  dead-process=pass hung-process=notice dead-host=notice forgotten=notice+recover power-cycle=notice+recover
)

# command_of N VARIANT: sets the array `command`.
command_of() {
  read -ra command <<<"$(client "$1")"
  [ "$2" = default ] || command=("${command[0]}" --fixed "${command[@]:1}")
}

# drill NAME N CLIENT_HOST ARGUMENT...: writes `FAILURE=OUTCOME` lines to drill-NAME, and the exit code to exit-NAME.
drill() {
  local status=0
  playdead drill "10.0.0.$2:${server_port:?}" --netns "n$3" --inside --json --timeout "$((recover_within + 1))s" \
    --down "${down}s" --notice-within "${notice_within}s" --recover-within "${recover_within}s" "${@:4}" \
    >"drill-$1.json" 2>"drill-$1.log" || status=$?
  echo "$status" >"exit-$1"
  jq -r '
    def limit: if test("--notice-within") then "notice" elif test("recover") then "recover" else . end;
    .rounds[1:][] | "\(.kind)=\(if .result == "passed" then "pass" else .reasons | map(limit) | join("+") end)"
  ' "drill-$1.json" >"drill-$1"
}

# drill_client VARIANT N CLIENT_HOST
drill_client() {
  command_of "$2" "$1"
  drill "$@" ${request_url:+--request "$request_url"} -- "${command[@]}"
}

# has_outcomes FILE FAILURE=OUTCOME...
has_outcomes() {
  local found expected=${*:2}
  found=$(paste -s -d ' ' "$1")
  [ "$found" = "$expected" ] ||
    { printf '%s\n  expected: %s\n  found:    %s\n' "$1" "$expected" "$found"; return 1; }
}

# expect_outcomes VARIANT EXIT_CODE FAILURE=OUTCOME...: every failure but `forgotten` was also caused for real.
expect_outcomes() {
  local real
  mapfile -t real < <(printf '%s\n' "${@:3}" | grep -v ^forgotten=)
  has_outcomes "drill-$1" "${@:3}" || fail "$(cat "drill-$1".{log,json})"
  has_outcomes "real-$1" "${real[@]}" || fail "$(tail -n 40 {dead,hung,power}-*-"$1".log | cut -c -120)"
  [ "$(cat "exit-$1")" = "$2" ]
}

# compare DRILLED_SERVER FAILING_SERVER FAILURE=OUTCOME...: the default client must have these outcomes under drill
# and under the real failures, and the fixed client must pass all of them.
compare() {
  local default fixed outcomes=("${@:3}")
  eventually is_ready "$1"
  eventually is_ready "$2"
  drill_client default "$1" 4 & default=$!
  drill_client fixed "$1" 5 & fixed=$!
  really_fail "$2"
  wait "$default" "$fixed"
  expect_outcomes default 3 "${outcomes[@]}"
  expect_outcomes fixed 0 "${outcomes[@]/=*/=pass}"
}

# PostgreSQL refuses to run as root. The IPC namespace frees its System V shared memory when it is killed.
start_postgres() {
  local servers=(/usr/lib/postgresql/*/bin/postgres) data=/run/postgres$1
  local as_postgres=(unshare --ipc --wd / setpriv --reuid postgres --regid postgres --clear-groups --reset-env)
  if [ ! -d "$data" ]; then
    install -d -o postgres "$data"
    "${as_postgres[@]}" "${servers[-1]%/*}/initdb" --no-sync --locale C --auth trust --pgdata "$data" >/dev/null
    echo "host all all all trust" >>"$data/pg_hba.conf"
  fi
  rm -f "$data/postmaster.pid"
  spawn "$1" postgres "${as_postgres[@]}" "${servers[-1]}" -D "$data" -h 0.0.0.0 -k '' -c shared_buffers=16MB \
    -c dynamic_shared_memory_type=mmap
}

# Defines the server of a test as PostgreSQL.
use_postgres() {
  server_port=5432
  start_server() { start_postgres "$1"; }
  is_ready() { pg_isready -h "10.0.0.$1" -U postgres; }
}

# The first python3 on the PATH may not see the distribution's packages.
ln -s /usr/bin/python3 /run/bin/python3
hosts 7
