#!/usr/bin/env bash
# `playdead drill --server` with Redis. tests/services/drill_server.sh has images and the other servers.

source "$TESTS/kit/src/etcd_drill.sh"

install -m 755 "$TESTS/etcd/drills/redis_clients.py" "$REPOSITORY"/examples/servers/redis/* .

redis='redis-server --protected-mode no --dir "$PLAYDEAD_WORK"'
brief=(--down 3s --settle 500ms)
leads_by_pid='read -r pid <"$PLAYDEAD_WORK/leader.pid" && kill -0 "$pid"'

has_left_nothing() {
  has_no_lab && prints_nothing find "${TMPDIR:-/tmp}" -maxdepth 1 -name 'playdead-run-*' &&
    ! pgrep -f '^(redis-server|sleep 300)|redis_(clients|leader)\.py'
}

# is_refused TEXT ARGUMENT...
is_refused() {
  ends 2 playdead drill "${@:2}"
  says "$1"
}

test_bad_options_are_refused() {
  is_refused 'needs --ttl' --server true --leads true -- true
  is_refused 'a drill for each' --server true --leads true --ttl 1s --request true -- true
  is_refused 'COMMAND' --server true --request true
  is_refused 'is empty' --server ' ' -- true
  is_refused 'neither a target nor nodes' --server true --netns n1 -- true
  is_refused 'begin --server with `docker run`' --server 'docker run db; sleep 1' -- true
  is_refused 'drill gives the server its network' --server 'docker run --network backend db' -- true
  is_refused 'needs --etcd' --server true --leads true --ttl 1s --kinds leader-no-quorum -- true
  is_refused 'not a round of --server with --leads' --server true --leads true --ttl 1s --accept dead-host -- true
  is_refused 'needs --leads' --server true --kinds three-copies -- true
  is_refused 'needs --etcd' --server true --kinds election -- true
  is_refused 'needs --server' 127.0.0.1:1 --kinds dead-behind-proxy -- true
  is_refused 'needs --etcd or --server' 127.0.0.1:1 --accept start-alone -- true
  is_refused 'needs --etcd or --server' 127.0.0.1:1 --setup true -- true
  for option in --etcd --etcd-tls --always=true --inside 127.0.0.1:1; do
    is_refused 'cannot be used with' --server true $option -- true
  done
}

rounds_of() {
  playdead drill --server 'touch started' --dry-run --json "$@" -- true | jq -r '[.plan[].text | split(" ")[0]] | join(",")'
}

test_the_default_rounds_depend_on_leads() {
  [ "$(rounds_of)" = no,dead-process,hung-process,dead-host,forgotten,power-cycle,start-alone,dead-behind-proxy ]
  local pairs=leader-cut-off,leader-frozen,standby-cut-off,both-alone,leader-blips
  pairs+=,server-restart,cut-and-restart,both-forgotten,leader-restarts,three-copies
  [ "$(rounds_of --leads true --ttl 1s)" = $pairs ]
  [ ! -e started ]
}

test_the_redis_example_has_two_leaders() {
  PATH=/usr/bin:$PATH TTL=5 ends 3 ./drill.sh --kinds cut-and-restart --out record
  says 'FAILED: two leaders' '1 of 1 rounds did not pass'
  [ "$(grep -c 'server stdout: .*Ready to accept connections' record/output/1.txt)" = 2 ]
  has_left_nothing
}

# tier: slow
test_the_fixed_redis_example_passes_every_round() {
  PATH=/usr/bin:$PATH TTL=5 FIXED=1 ./drill.sh --jobs 5 --json >drill.json 2>drill.log || fail "$(cat drill.log drill.json)"
  drop_repeated_attempts
  holds '.rounds | length == 10 and all(.code == "ok")'
  # Its alarm ends the frozen leader, which must not start again before the freeze is over.
  holds '.rounds[] | select(.kind == "leader-frozen") | .copies[0].each_second | test("^L+\\|-+\\|")'
  has_left_nothing
}

# tier: extra
test_only_the_restarts_find_a_leader_that_trusts_its_timer() {
  drill 3 --server "$redis" --ttl 4s --leads "$leads_by_pid" --jobs 5 \
    --kinds leader-cut-off,leader-frozen,standby-cut-off,both-alone,leader-blips,server-restart,cut-and-restart -- \
    ./redis_clients.py trusts-timer
  drop_repeated_attempts
  holds '[.rounds[] | select(.code != "ok") | "\(.kind):\(.code)"] ==
    ["server-restart:two-leaders", "cut-and-restart:two-leaders"]'
}

# tier: slow
test_a_sound_client_passes_every_round_with_a_server_for_each_job() {
  # This server leaves its start script, and needs two seconds more after it has opened its port.
  cat >server.sh <<END
echo "\$PLAYDEAD_JOB \$(hostname) \$PLAYDEAD_SERVER \$(ls "\$PLAYDEAD_WORK" | grep -c started)" >>"starts.\$PLAYDEAD_JOB"
touch "\$PLAYDEAD_WORK/started"
$redis --daemonize yes --pidfile "\$PLAYDEAD_WORK/pid"
(sleep 2; redis-cli set ready yes) &
END
  drill 0 --server 'sh server.sh' --server-ready '[ "$(redis-cli get ready)" = yes ]' "${brief[@]}" --jobs 2 \
    --setup 'redis-cli -h "$PLAYDEAD_SERVER" get ready >>"setups.$PLAYDEAD_JOB"' --out record -- ./redis_clients.py sound
  results_are "$(printf '%s:passed\n' dead-process hung-process dead-host forgotten power-cycle start-alone dead-behind-proxy | xargs)"
  [ "$(cat setups.* | xargs)" = 'yes yes' ]
  [ "$(grep -h ' 0$' starts.* | sort | xargs)" = '1 server 10.77.0.20 0 2 server 10.77.0.20 0' ]
  [ "$(cat starts.* | grep -c ' 1$')" = 4 ]
  grep -q 'playdead: killed' record/output/server-*.txt
  has_left_nothing
}

# fails_only CLIENT ROUND...
fails_only() {
  drill 3 --server "$redis" "${brief[@]}" --timeout 6s --jobs 4 -- ./redis_clients.py "$1"
  drop_repeated_attempts
  [ "$(jq -r '.rounds[] | select(.result != "passed") | .kind' drill.json | xargs)" = "${*:2}" ] || fail "$(cat drill.json)"
  holds 'all(.rounds[]; .result != "untested")'
}

# tier: slow
test_real_kills_and_freezes_find_each_defect() {
  fails_only loads-script-once dead-process power-cycle dead-behind-proxy
  fails_only needs-server-to-start start-alone
  fails_only gives-up-after-handshake dead-behind-proxy
  fails_only has-no-timeout hung-process dead-host forgotten power-cycle
}

# tier: slow
test_a_client_that_ignores_the_server_does_not_pass() {
  drill 3 --server "$redis" "${brief[@]}" --timeout 3s --jobs 4 -- sh -c 'while sleep 0.1; do echo ok; done'
  drop_repeated_attempts
  holds '.rounds[1:] | length == 7 and all(.result == "untested")'
}

# tier: slow
test_a_server_that_does_not_start_gets_its_output_and_the_cure() {
  ends 1 playdead drill --server "$redis --no-such-option" -- true
  says 'the server exited with code 1' 'Bad directive'
  ends 1 playdead drill --server "$redis --bind 127.0.0.1" --timeout 3s --ttl 1s --leads true -- true
  says 'listens only on 127.0.0.1:6379' 0.0.0.0 'Ready to accept'
  ends 1 playdead drill --server 'sleep 300' --timeout 1s -- true
  says 'did not listen on a TCP port'
  ends 1 playdead drill --server "$redis" --server-ready 'echo loading; false' --timeout 3s -- true
  says --server-ready loading
  ends 1 playdead drill --server "$redis" -- redis-cli -e ping
  says 'the server is at server:6379'
  ends 1 playdead drill --server "$redis" --ttl 1s --leads 'redis-cli -h server get lock' -- sleep 300
  says '--leads contacts the server'
  has_left_nothing
}

# tier: slow
test_a_server_that_escapes_the_kill_ends_the_drill() {
  elsewhere=$(findmnt -nt cgroup2 -o TARGET | sed -n 1p)/playdead-test-$RANDOM$RANDOM.scope
  echo "$elsewhere" >>"$ISOLATE_CGROUPS"
  mkdir "$elsewhere"
  # The shell stays in drill's cgroup. With an empty one, drill would not wait for the daemon to listen.
  ends 1 playdead drill --server "(echo 0 >$elsewhere/cgroup.procs; $redis --daemonize yes --pidfile ''); sleep 300" --privileged \
    --ttl 4s --leads "$leads_by_pid" --kinds server-restart -- ./redis_clients.py trusts-timer
  says 'still listens after drill has killed it'
  has_left_nothing
}

# tier: slow
test_a_round_after_lost_data_gets_a_new_server_and_a_spare_port_may_close() {
  drill 3 --server "timeout 3 python3 -m http.server 8000 & $redis" --server-ready 'redis-cli ping' \
    --setup 'redis-cli -h server set key ok' "${brief[@]}" --timeout 6s --kinds dead-process,hung-process -- \
    /usr/bin/python3 -c 'import redis_clients as c; c.repeat(lambda: c.client.rename("key", "key"))'
  results_are 'dead-process:failed hung-process:passed'
  holds '.rounds[1].hint | test("the data of --setup")'
}

# tier: slow
test_a_server_that_dies_unasked_leaves_the_round_untested() {
  local only_once="mkdir \"\$PLAYDEAD_WORK/pid\" && $redis"
  drill 3 --server "$only_once" "${brief[@]}" --kinds dead-process,hung-process --accept dead-process -- ./redis_clients.py sound
  results_are 'dead-process:untested hung-process:passed'
  holds '.rounds[1].reasons[0] | test("after its restart, the server exited.*File exists")'

  # Its own supervisor brings it back at once, without the lock.
  local crashes="(until grep -q 'fault active' drill.log; do sleep 0.1; done; redis-cli shutdown nosave) &"
  drill 3 --server "$crashes while true; do $redis; done" --ttl 4s --leads "$leads_by_pid" --kinds leader-cut-off -- \
    ./redis_clients.py trusts-timer
  holds '.rounds[0] | .code == "server-down" and .result == "untested"'
  has_left_nothing
}

# tier: slow
test_a_pool_that_reconnects_between_the_blips_has_met_them() {
  # Its interval is that of the blips, so its requests miss all of them or none.
  drill 0 --server "$redis" --ttl 4s --leads '[ "$PLAYDEAD_COPY" = copy1 ]' --kinds leader-blips -- \
    ./redis_clients.py polls-rarely
}

# tier: slow
test_both_forgotten_proves_nothing_without_a_lasting_connection() {
  cat >elect.sh <<'END'
redis-cli -h server ping
exec 9>"$PLAYDEAD_SHARED/lock"
flock 9 && echo $$ >"$PLAYDEAD_WORK/leader.pid" && exec sleep 300
END
  drill 3 --server "$redis" --ttl 1s --leads "$leads_by_pid" --kinds both-forgotten -- sh elect.sh
  holds '.rounds[0] | .code == "no-connection" and .result == "untested"'
}

# tier: slow
test_a_drill_goes_on_after_an_upgrade_has_replaced_its_binary() {
  cp "$PLAYDEAD" playdead
  # The round after the failed one gets a new lab.
  PLAYDEAD=$PWD/playdead drill 3 --server "$redis" --setup "rm -f $PWD/playdead" "${brief[@]}" --timeout 6s \
    --kinds dead-process,hung-process -- ./redis_clients.py loads-script-once
  results_are 'dead-process:failed hung-process:passed'
  [ ! -e playdead ]
}

# tier: slow
test_a_frozen_server_does_not_outlive_the_drill() {
  for signal in TERM KILL; do
    "$PLAYDEAD" drill --server "$redis" --down 3s --kinds hung-process -- ./redis_clients.py sound 2>"$signal.log" &
    eventually grep -q 'the fault is active' "$signal.log"
    kill "-$signal" $!
    not wait $!
    eventually has_left_nothing
  done
}

# tier: slow
test_a_server_in_another_cgroup_is_killed_but_not_frozen() {
  install_snap
  drill 3 --server "./snap $redis --logfile $PWD/server.log" --privileged "${brief[@]}" \
    --kinds hung-process,dead-process -- ./redis_clients.py sound
  results_are 'hung-process:untested dead-process:passed'
  holds '.rounds[1].reasons[0] | test("freeze has missed redis-server")'
  # The second round has a new server, and kills it once.
  awk '/Ready to accept/ { starts++ } starts == 2 && /SIGTERM/ { exit 1 } END { if (starts != 3) exit 1 }' server.log
  has_left_nothing
}
