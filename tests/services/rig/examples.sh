#!/usr/bin/env bash
# Runs an example client under real failures and under `playdead drill`. Needs the helpers of tests/kit/src/cluster.sh.
#
# n1 to n3 are for servers, and n4 to n6 for clients. The test sets server_port and defines these functions:
#   start_server N   starts the server in nN, also after a crash
#   is_ready N       succeeds if the server in nN responds
#   client N         prints the command line of a client of the server in nN, which accepts --fixed after its first word
#
# An outcome is `pass`, or the limits that the client exceeded: `notice`, `recover` or `notice+recover`.

# The fixed clients notice a failure within 2 s, and the others not before it ends. TCP retransmits after about 6.5 s
# and 13 s, so a connection that survives the failure recovers within the limit even if the failure ends late.
down=5 notice_within=4 recover_within=9

# The outcomes of a client that sends requests without a timeout. After a power cycle, it recovers when its request is
# retransmitted and reset. If the server happened to acknowledge the request just before it failed, there is nothing to
# retransmit and the client waits forever. That is so under the real failure too, and the tests cannot control it.
# shellcheck disable=SC2034 # The tests use it.
without_timeout=(
  dead-process=pass hung-process=notice dead-host=notice forgotten=notice+recover 'power-cycle=notice?(+recover)'
)

# command_of N VARIANT: sets the array `command`.
command_of() {
  read -ra command <<<"$(client "$1")"
  [ "$2" = default ] || command=("${command[0]}" --fixed "${command[@]:1}")
}

now_ms() { echo $((${EPOCHREALTIME//[!0-9]/} / 1000)); }

# stamp LABEL: prints `MILLISECONDS LABEL LINE` for each line.
stamp() {
  local line
  while read -r line; do echo "$((${EPOCHREALTIME//[!0-9]/} / 1000)) $1 $line"; done
}

# has_succeeded_since MILLISECONDS LOG...
has_succeeded_since() {
  local log
  for log in "${@:2}"; do
    awk -v since="$1" '$2 == "ok" && $1 >= since { found = 1 } END { exit !found }' "$log" || return
  done
}

# judge LOG FAILED_AT REPAIRED_AT: a client that fails over has noticed the failure, even without an error.
judge() {
  sort -n "$1" | awk -v failed="$2" -v repaired="$3" -v notice="${notice_within}000" -v recover="${recover_within}000" '
    BEGIN { last = failed }
    $1 < failed { next }
    $2 == "error" && $1 - failed <= notice { reported = 1 }
    $2 == "ok" && !recovered {
      if ($1 - last > gap) gap = $1 - last
      last = $1
      recovered = $1 >= repaired && $1 - repaired <= recover
    }
    END {
      noticed = reported || (recovered && gap <= notice)
      print noticed ? (recovered ? "pass" : "recover") : (recovered ? "notice" : "notice+recover")
    }'
}

is_empty() { [ -z "$(ip netns pids "n$1")" ]; }

# A process may exit between the listing and the signal.
signal_all() { ip netns pids "n$2" | xargs -r kill "-$1" 2>/dev/null || true; }

kill_all() { signal_all KILL "$1"; is_empty "$1"; }

# The bridge port of nN.
port_of() {
  local index
  index=$(ip -n "n$1" -j link show eth0 | jq '.[0].link_index')
  ip -j link show master br0 | jq -r ".[] | select(.ifindex == $index).ifname"
}

# Replaces nN with a new namespace that has the same addresses and no sockets.
reboot_host() {
  local mac
  mac=$(ip -n "n$1" -j link show eth0 | jq -r '.[0].address')
  ip netns delete "n$1"
  add_host "$1"
  ip -n "n$1" link set eth0 address "$mac"
}

# cause FAILURE N: returns when the failure has ended.
cause() {
  local port
  port=$(port_of "$2")
  failed_at=$(now_ms)
  case $1 in
    dead-process) eventually kill_all "$2"; sleep "$down"; start_server "$2" ;;
    hung-process) signal_all STOP "$2"; sleep "$down"; signal_all CONT "$2" ;;
    dead-host) ip link set "$port" nomaster; sleep "$down"; ip link set "$port" master br0 ;;
    power-cycle)
      ip link set "$port" nomaster; eventually kill_all "$2"; sleep "$down"; reboot_host "$2"; start_server "$2" ;;
  esac
  eventually is_ready "$2"
  repaired_at=$(now_ms)
}

# really_fail N: appends `FAILURE=OUTCOME` to real-default and real-fixed, without using playdead.
really_fail() {
  local failure variant
  for failure in dead-process hung-process dead-host power-cycle; do
    for variant in default fixed; do
      command_of "$1" "$variant"
      ip netns exec n6 "${command[@]}" > >(stamp ok >>"$failure-$variant.log") \
        2> >(stamp error >>"$failure-$variant.log") &
      disown
    done
    eventually has_succeeded_since 0 "$failure"-{default,fixed}.log
    cause "$failure" "$1"
    until has_succeeded_since "$repaired_at" "$failure"-{default,fixed}.log; do
      [ "$(now_ms)" -le $((repaired_at + recover_within * 1000)) ] || break
      sleep 0.2
    done
    eventually kill_all 6
    for variant in default fixed; do
      echo "$failure=$(judge "$failure-$variant.log" "$failed_at" "$repaired_at")" >>"real-$variant"
    done
  done
}

# drill N VARIANT CLIENT_HOST: writes `FAILURE=OUTCOME` lines to drill-VARIANT, and the exit code to exit-VARIANT.
drill() {
  local status=0
  command_of "$1" "$2"
  playdead drill "10.0.0.$1:${server_port:?}" --netns "n$3" --inside --json --timeout 10s --down "${down}s" \
    --notice-within "${notice_within}s" --recover-within "${recover_within}s" -- "${command[@]}" \
    >"drill-$2.json" 2>"drill-$2.log" || status=$?
  echo "$status" >"exit-$2"
  jq -r '
    def limit: if test("--notice-within") then "notice" elif test("recover") then "recover" else . end;
    .rounds[1:][] | "\(.kind)=\(if .result == "passed" then "pass" else .reasons | map(limit) | join("+") end)"
  ' "drill-$2.json" >"drill-$2"
}

# has_outcomes FILE FAILURE=PATTERN...
has_outcomes() {
  local found pattern=${*:2}
  found=$(paste -s -d ' ' "$1")
  # shellcheck disable=SC2053 # The pattern may end in `?(+recover)`.
  [[ $found == $pattern ]] || { printf '%s\n  expected: %s\n  found:    %s\n' "$1" "$pattern" "$found"; return 1; }
}

# expect_outcomes VARIANT EXIT_CODE FAILURE=PATTERN...: every failure but `forgotten` was also caused for real.
expect_outcomes() {
  local real
  mapfile -t real < <(printf '%s\n' "${@:3}" | grep -v ^forgotten=)
  has_outcomes "drill-$1" "${@:3}" || { cat "drill-$1".{log,json}; exit 1; }
  has_outcomes "real-$1" "${real[@]}" || { tail -n 40 {dead,hung,power}-*-"$1".log | cut -c -120; exit 1; }
  [ "$(cat "exit-$1")" = "$2" ]
}

# compare DRILLED_SERVER FAILING_SERVER FAILURE=PATTERN...: the default client must have these outcomes under drill
# and under the real failures, and the fixed client must pass all of them.
compare() {
  local default fixed outcomes=("${@:3}")
  eventually is_ready "$1"
  eventually is_ready "$2"
  drill "$1" default 4 & default=$!
  drill "$1" fixed 5 & fixed=$!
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

# The first python3 on the PATH may not see the distribution's packages.
ln -s /usr/bin/python3 /run/bin/python3
hosts 6
