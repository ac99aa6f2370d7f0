#!/usr/bin/env bash
# How `playdead drill` chooses its jobs, and keeps them from changing a verdict.

source "$TESTS/kit/src/etcd_drill.sh"

install -m 755 "$TESTS/etcd/drills/redis_clients.py" .

on_redis=(--server 'redis-server --protected-mode no --dir "$PLAYDEAD_WORK"' --settle 500ms)
# drill chooses its jobs only with --leads. This election is sound as long as the server keeps its data.
leads_by_pid='read -r pid <"$PLAYDEAD_WORK/leader.pid" && kill -0 "$pid"'
pair_on_redis=("${on_redis[@]}" --ttl 4s --leads "$leads_by_pid")

# choice_is PATTERN ARGUMENT...: interrupts the drill once it has chosen.
choice_is() {
  : >drill.log
  "$PLAYDEAD" drill "${@:2}" 2>drill.log &
  eventually grep -q 'note: running' drill.log
  kill -TERM $!
  not wait $!
  grep -qE "note: running $1" drill.log || fail "$(cat drill.log)"
}

# choice_beside PATTERN SHELL_TEXT: each copy runs that text first.
choice_beside() { choice_is "$1" "${pair_on_redis[@]}" -- sh -c "$2"$'\nexec ./redis_clients.py trusts-timer'; }

# tier: slow
test_a_fixed_path_means_one_job() {
  mkdir /run/fixed
  choice_beside "1 job, .* $PWD/state; .*PLAYDEAD_WORK" 'date >state'
  # drill sees the first file only under its temporary name.
  choice_beside '1 job, .* /run/fixed/renamed;' 'new=$(mktemp /run/fixed/AXXXXX); date >"$new"; sleep 1; mv "$new" /run/fixed/renamed
    new=$(mktemp /run/fixed/AXXXXX); exec 7>"$new"; mv "$new" /run/fixed/renamed; date >&7; exec 7>&-'
  choice_beside '1 job, .* /run/fixed/removed;' 'date >/run/fixed/removed; rm /run/fixed/removed'
  choice_beside "1 job, .* $PWD/current;" 'ln -sf 42 current'
  choice_beside '1 job, .* /run/fixed/fifo;' 'mkfifo /run/fixed/fifo; exec 8<>/run/fixed/fifo'
  choice_beside '1 job, .* /run/fixed/lock;' 'exec 9>/run/fixed/lock'
  choice_beside '1 job, .* /run/fixed/socket;' \
    "python3 -c 'import socket, time; s = socket.socket(socket.AF_UNIX); s.bind(\"/run/fixed/socket\"); time.sleep(99)' &"
  choice_is '1 job, .* /run/fixed/reply;' "${on_redis[@]}" --ttl 4s --leads "date >/run/fixed/reply; $leads_by_pid" -- \
    ./redis_clients.py trusts-timer
  choice_is "1 job, .* $PWD/server.log;" --server 'redis-server --protected-mode no --save "" >server.log' \
    --ttl 4s --leads "$leads_by_pid" -- ./redis_clients.py trusts-timer
  has_no_lab
}

# tier: slow
test_a_file_that_is_renamed_to_a_fixed_path_means_one_job() {
  # After the pause, drill has read the first name, and the rename causes no event.
  choice_beside "1 job, .* $TMPDIR/state;" 'new=$(mktemp); date >"$new"; sleep 2; mv "$new" "$TMPDIR/state"'
  choice_beside "1 job, .* $TMPDIR/current/state;" \
    'new=$(mktemp -d); date >"$new/state"; sleep 2; mv -T "$new" "$TMPDIR/current"'
  choice_beside "1 job, .* $TMPDIR/moved;" 'date >"$PLAYDEAD_WORK/new"; sleep 2; mv "$PLAYDEAD_WORK/new" "$TMPDIR/moved"'
  rm -rf "${TMPDIR:?}"/{state,current,moved,tmp.*}
}

# tier: slow
test_caches_and_temporary_files_cost_no_job() {
  choice_beside '([2-9]|10) jobs' 'date >"$(mktemp)"; date >"$(mktemp -d)/state"
    new=$(mktemp); date >"$new"; sleep 2; mv "$new" "$PLAYDEAD_WORK/state"
    env -u PYTHONDONTWRITEBYTECODE -u PYTHONPYCACHEPREFIX python3 -c "import agent"'
  test -d __pycache__
  choice_is '[2-9] jobs' --etcd --leads ./is-leader.sh -- sh -c 'date >"$PLAYDEAD_WORK/state"; exec ./agent.py'
  rm -r "${TMPDIR:?}"/tmp.*
}

# tier: slow
test_a_forwarded_port_or_a_small_disk_means_one_job() {
  ip link set lo up
  python3 -m http.server --bind 127.0.0.1 8123 &
  eventually curl -s 127.0.0.1:8123
  choice_is '1 job, .*--forward' "${pair_on_redis[@]}" --forward 8123 -- ./redis_clients.py trusts-timer

  mount -t tmpfs -o size=700m tmpfs /var/lib/playdead
  choice_is "1 job, .*space for etcd" --etcd --leads ./is-leader.sh -- ./agent.py
}

# tier: slow
test_copies_cannot_answer_for_each_other_through_a_file() {
  # It never reconnects, but the copy in `start-alone` would keep the file fresh for it.
  cat >stuck.py <<'END'
import pathlib, socket, time
while True:
    try:
        connection = socket.create_connection(("server", 6379), timeout=1)
        break
    except OSError:
        time.sleep(0.1)
try:
    while connection.sendall(b"ping\r\n") or connection.recv(99):
        pathlib.Path("fresh").write_text("yes")
        time.sleep(0.05)
finally:
    time.sleep(300)
END
  options=("${on_redis[@]}" --down 3s --timeout 5s --kinds 'dead-process,start-alone'
    --request 'test -n "$(find fresh -newermt "-1 seconds")"' -- python3 stuck.py)
  drill_by_default 3 "${options[@]}"
  holds '.rounds[1] | .kind == "dead-process" and .result == "failed"'

  drill 3 --jobs 2 "${options[@]}"
  holds '[.rounds[] | select(.kind == "dead-process") | .result] == ["skipped", "failed"]'
  holds ".rounds[1].hint | contains(\"$PWD/fresh\")"
  grep -q 'repeating 2 rounds with 1 job' drill.log
}

# tier: slow
test_a_path_that_only_one_job_uses_under_a_fault_ends_the_jobs() {
  drill_by_default 0 "${pair_on_redis[@]}" --kinds leader-cut-off,leader-blips -- \
    sh -c '[ "$PLAYDEAD_JOB" = 1 ] || date >/run/late; exec ./redis_clients.py trusts-timer'
  grep -q 'run again with 1 job, because .* /run/late;' drill.log
  holds '[.rounds[].result] == ["skipped", "passed", "skipped", "passed"]'
}

# tier: extra
test_a_directory_that_serves_as_a_lock_does_not_fail_a_sound_client() {
  mkdir copy1 copy2
  drill_by_default 0 "${pair_on_redis[@]}" --kinds leader-cut-off,leader-blips -- \
    sh -c 'exec 9<"$PLAYDEAD_COPY" && flock -n 9 && exec ./redis_clients.py trusts-timer'
  holds '[.rounds[] | select(.result != "skipped") | .result] == ["passed", "passed"]'
  grep -q 'repeating 1 round with 1 job' drill.log
}

# tier: slow
test_a_starved_round_is_repeated_once_and_a_failed_one_never() {
  core=$(taskset -cp $$ | grep -oE '[0-9]+$')
  taskset -c "$core" sh -c 'while :; do :; done' &
  # In the job that $STARVED names, a worker of the service gets almost no time beside that loop.
  cat >start.sh <<END
if [ "\$PLAYDEAD_JOB" = "\$STARVED" ]; then
  setsid taskset -c $core chrt --idle 0 sh -c 'while :; do echo 19 >/proc/self/autogroup; done' 2>/dev/null &
fi
exec "\$@"
END
  options=("${on_redis[@]}" --down 6s --timeout 6s)
  STARVED=2 drill 3 "${options[@]}" --jobs 2 --kinds dead-process,dead-host --out record -- \
    sh start.sh sh -c 'redis-cli -h server -r -1 -i 0.1 ping; exec sleep 300'
  holds '[.rounds[1:][].result] | sort == ["failed", "failed", "skipped"]'
  holds '.rounds[] | select(.result == "skipped") | .hint | contains("for a core")'
  grep -q 'repeating 1 round with 1 job' drill.log
  [ "$(grep -c '<failure' record/junit.xml)" = 2 ]

  STARVED=1 drill 3 "${options[@]}" --kinds dead-process --accept dead-process -- sh start.sh ./redis_clients.py sound
  holds '.rounds[1:] | length == 1 and all(.result == "untested" and (.reasons[0] | contains("for a core")))'
}

# tier: slow
test_damage_that_builds_up_shows_with_a_job_for_each_round() {
  drill 3 --etcd --jobs 4 --every 1s --down 8s --kinds dead-process,dead-host,no-quorum --out record \
    --request ./works.sh -- ./variants.py NeverReturns
  results_are 'dead-process:passed dead-host:passed no-quorum:passed in-a-row:failed'
  holds '.rounds[-1] | .code == "worn-out" and (.reasons[0] | contains("dead-process, dead-host, no-quorum"))'
  grep -A1 'name="in-a-row"' record/junit.xml | grep -q '<failure'
}

# tier: slow
test_damage_that_needs_several_whole_outages_shows_with_jobs() {
  drill 3 --etcd --jobs 3 --every 500ms --down 4s --max-gap 4s --recover-within 5s \
    --kinds all-refused,all-silent,dead-process,long-outage --request ./works.sh -- ./variants.py LeaksInLongOutages
  grep -qE 'note: job [0-9] runs all-refused, all-silent, long-outage$' drill.log
  holds '[.rounds[] | select(.result == "failed") | .kind] == ["long-outage"]'
}

# tier: slow
test_damage_that_needs_long_failures_of_single_members_shows_by_default() {
  drill_by_default 3 --etcd --every 500ms --down 8s --max-gap 7s --kinds dead-process,hung-process,dead-host \
    --request ./works.sh -- ./variants.py LeaksWhileMemberIsDown
  holds 'any(.rounds[]; .kind == "dead-process" and .result == "passed") and any(.rounds[]; .code == "exited")'
}

# tier: slow
test_damage_that_builds_up_in_the_servers_data_shows_by_default() {
  drill_by_default 3 "${on_redis[@]}" --down 3s --timeout 5s --kinds hung-process,dead-host -- \
    ./redis_clients.py leaks-slots
  results_are 'hung-process:passed dead-host:failed'
  holds '.rounds[2].reasons[0] | contains("no free slot")'
}

# tier: extra
test_a_failure_that_has_its_own_round_is_reported_once() {
  drill 3 --etcd --jobs 4 --every 1s --down 8s --kinds dead-process,dead-host,no-quorum --request ./works.sh -- \
    ./agent.py --defect no-leader-requirement
  results_are 'dead-process:passed dead-host:passed no-quorum:failed'
  holds '.rounds[-1].code == "fails-alone" and (.failed | length == 1)'
}

# breaks_the_cluster COMMAND...: runs it during the failure. The agent alone would fail that round.
breaks_the_cluster() {
  : >drill.log
  (eventually grep -q 'fault active' drill.log && "$@") &
  drill 3 --etcd --every 500ms --down 4s --kinds dead-process,all-refused --accept dead-process --request ./works.sh -- \
    ./agent.py --defect pinned
  holds '.rounds[1:] | length == 2 and all(.code == "etcd-unhealthy" and .accepted == false)'
}

# tier: slow
test_the_service_is_not_blamed_for_a_broken_cluster() {
  breaks_the_cluster pkill -KILL -f -- '--name=etcd2 .*private-drill'
  holds '.rounds[1].reasons[0] | contains("etcd on etcd2 exited")'

  mount -t tmpfs -o size=400m tmpfs /var/lib/playdead
  breaks_the_cluster not cp /dev/zero /var/lib/playdead/filler
  holds '.rounds[1].reasons[0] | contains("/var/lib/playdead is full")'
}
