#!/usr/bin/env bash
# The helpers that every shell test has. A test is a `test_NAME() {` function, and its file's top level runs before it.
#
# A failed command ends the test, also in a pipeline, a function or `x=$(...)`. There are five pitfalls:
#
# - Write `not COMMAND`, because Bash ignores the failure of `! COMMAND`.
# - Write one check per line, because Bash ignores a failure before `&&`.
# - In a function that `ends`, `not`, `prints_nothing` or `eventually` calls, chain the checks with `&&` instead. Bash
#   turns `set -e` off there, so only the last command counts.
# - Run `wait PID` for a background job, or make its checks call `fail`. Otherwise a failed check in the job is ignored.
# - Do not pipe into `grep -q` or `head`. They exit early, so the writer can fail with SIGPIPE. Use
#   `| grep PATTERN >/dev/null` or `| sed -n 1p`.
#
# Start a server with `daemon`, or with `spawn` of cluster.sh, so that the test fails at once if the server does.
# Load more helpers with `source "$TESTS/kit/src/FILE"`: cluster.sh has hosts on a bridge and etcd members, echo.sh an
# echo server, and sudo.sh an unprivileged user.
set -Eeuo pipefail
shopt -s inherit_errexit
trap 'report_error "$?" "${PIPESTATUS[*]}"' ERR

# Prints the file and line of each call that led to the caller.
print_calls() {
  local i
  for ((i = 2; i < ${#FUNCNAME[@]}; i++)); do
    [[ ${BASH_SOURCE[i]} != */kit/src/run.sh ]] || continue
    echo "  at ${BASH_SOURCE[i]#"${REPOSITORY:-$PWD}"/}:${BASH_LINENO[i - 1]} in ${FUNCNAME[i]}"
  done
}

# report_error CODE PIPELINE_CODES
report_error() {
  # The caller of `playdead ... >log &` judges the exit code, and the log must hold only playdead's output.
  if [[ $BASHPID != "$$" && ${FUNCNAME[1]} = playdead ]]; then exit "$1"; fi
  local report
  report="exit code $2: $BASH_COMMAND"$'\n'$(print_calls)
  # The test's own shell is about to exit, and its stderr may be redirected.
  if [ "$BASHPID" = "$$" ]; then echo "$report" >>"${FAILED_CHECKS:-/dev/stderr}"; else echo "$report" >&2; fi
}

# fail [MESSAGE]: fails the test, even from a background job or a subshell whose exit code is ignored.
fail() {
  {
    echo "${*:-the check failed}"
    print_calls
  } >>"${FAILED_CHECKS:-/dev/stderr}"
  exit 1
}

# abort MESSAGE: like `fail`, but the runner also kills the test, so that it does not wait for a deadline.
abort() { FAILED_CHECKS=${ABORT_REASON:-/proc/$$/fd/2} fail "$@"; }

command_not_found_handle() {
  (abort "the program $1 is missing") || return 127
}

# daemon LOG COMMAND...: starts a server, and sets $daemon_pid. The test may kill it, but is aborted if the server exits
# with an error. The server is no job of this shell, so `wait` ignores it.
daemon() {
  # shellcheck disable=SC2034 # For the caller.
  daemon_pid=$(supervise "$@" </dev/null 2>/dev/null &)
}

supervise() {
  local log=$1 code=0
  shift
  "$@" >"$log" 2>&1 &
  echo $!
  exec >/dev/null
  wait $! || code=$?
  # Codes from 128 stand for signals.
  ((code == 0 || code >= 128)) || abort "a server has exited with $code: $*"$'\n'"$(tail -n 20 "$log")"
}

# ends CODE COMMAND...: runs a command that must exit with this code. Sets $said to its output.
ends() {
  local code=$1 got=0
  shift
  said=$("$@" 2>&1) || got=$?
  [ "$got" = "$code" ] || fail "$* exits with $got instead of $code: $said"
}

# says TEXT...: each text must be in the output of the last `ends`.
says() {
  local text
  for text in "$@"; do
    [[ $said = *"$text"* ]] || fail "the output lacks \"$text\": $said"
  done
}

# not COMMAND...: succeeds if the command ran and failed.
not() {
  local code=0
  "$@" || code=$?
  [[ $code != 12[67] ]] || fail "cannot run $*"
  [ "$code" != 0 ]
}

# prints_nothing COMMAND...: unlike `[ -z "$(COMMAND)" ]`, this fails if the command does.
prints_nothing() {
  local printed
  printed=$("$@") || return
  [ -n "$printed" ] || return 0
  echo "$* prints: $printed" >&2
  return 1
}

# eventually COMMAND...: retries for $DEADLINE seconds, and then fails with the output of the last attempt.
eventually() {
  local deadline=$((SECONDS + DEADLINE)) last_attempt=/run/attempt-$BASHPID-${#FUNCNAME[@]}
  # How `ip netns exec`, `env`, `nsenter`, `sh` and `bash` report a missing program.
  local missing='exec of ".*" failed|^(env: |nsenter: failed to execute ).*No such file|sh: .*: (command )?not found'
  until "$@" >"$last_attempt" 2>&1; do
    [[ ! $(<"$last_attempt") =~ $missing ]] || fail "a program is missing: $*"$'\n'"$(cat "$last_attempt")"
    [ "$SECONDS" -lt "$deadline" ] || fail "timed out waiting until this succeeds: $*"$'\n'"$(cat "$last_attempt")"
    sleep 0.05
  done
}

# With empty input, `jq -e` succeeds in jq 1.6. This gives it the exit code of later versions.
jq() {
  if [[ ! " $* " =~ \ (-[a-zA-Z]*e[a-zA-Z]*|--exit-status)\  ]]; then
    command jq "$@"
    return
  fi
  command jq "$@" | grep '' || return $((PIPESTATUS[0] ? PIPESTATUS[0] : 4))
}

playdead() { "$PLAYDEAD" "$@"; }

# playdead_in NETNS SUBCOMMAND [ARGUMENT...]
playdead_in() { playdead "$2" --netns "$1" "${@:3}"; }

# A link between two new namespaces, with 10.0.0.1 and 10.0.0.2 on it.
link() {
  ip netns add "$1"; ip netns add "$2"
  ip -n "$1" link add eth0 type veth peer name eth0 netns "$2"
  ip -n "$1" addr add 10.0.0.1/24 dev eth0; ip -n "$2" addr add 10.0.0.2/24 dev eth0
  for place in "$1" "$2"; do ip -n "$place" link set eth0 up; ip -n "$place" link set lo up; done
}
