#!/usr/bin/env bash
# The limits of `playdead drill --forward`, and the limit on open files that the user's commands get.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/drill/helpers.sh"

ip link set lo up
daemon forward.log python3 forward.py serve
eventually python3 forward.py hold 1
rm held
printf '#!/bin/sh\nexec client "$PLAYDEAD_SERVER" --timeout 0.7 "$@"\n' | install /dev/stdin /run/bin/sound-client

options=(--server 'client serve' --forward 6000 --kinds dead-process --down 3s --settle 300ms)

# limit_tasks COUNT: limits the processes and threads of this shell and of what it starts.
limit_tasks() {
  local root group
  root=$(findmnt -nt cgroup -O pids -o TARGET || findmnt -nt cgroup2 -o TARGET)
  group=${root%%$'\n'*}/playdead-test-$RANDOM$RANDOM.scope
  echo "$group" >>"$ISOLATE_CGROUPS"
  mkdir "$group"
  echo "$1" >"$group/pids.max"
  echo $BASHPID >"$group/cgroup.procs"
}

# The relay needs two files for each connection, and some CI hosts have a hard limit of 20,000.
# tier: slow
test_thousands_of_connections_need_few_threads() {
  limit_tasks 64
  ulimit -Sn 1024
  ends 0 playdead drill "${options[@]}" --timeout 2m --setup 'python3 forward.py hold 9800' -- sound-client
  [ "$(cat held)" = 9800 ]
}

# tier: slow
test_the_service_is_not_blamed_when_the_relay_runs_out_of_files() {
  ulimit -n 500
  ends 1 playdead drill "${options[@]}" -- sh -c 'python3 forward.py hold 300; sound-client'
  says '--forward needs two open files for each connection, and has reached the limit of 500'
}

# has_callers_limit CALLER...
has_callers_limit() {
  local save='echo $(ulimit -Sn) $(ulimit -Hn) >'
  ends 0 prlimit --nofile=777:8888 "$@" drill "${options[@]:2}" --server "$save server; client serve" \
    --setup "$save setup" --request "$save request; sound-client --once" -- sh -c "$save service; sound-client"
  [ "$(cat server setup request service | uniq -c | xargs)" = '4 777 8888' ]
}

test_the_commands_keep_the_callers_limit_on_open_files() {
  has_callers_limit "$PLAYDEAD"
}

# tier: slow
test_the_commands_keep_the_callers_limit_although_sudo_changes_it() {
  source "$TESTS/kit/src/sudo.sh"
  sudoers 'Defaults rlimit_nofile="999,8888"' 'ALL ALL=(ALL) NOPASSWD: ALL'
  has_callers_limit as_tester "$PLAYDEAD"

  ends 0 prlimit --nofile=777:8888 as_tester playdead dead-host 10.0.0.1 --netns n2 --inside --no-require-hits -- \
    sh -c 'ulimit -Sn >inside'
  [ "$(cat inside)" = 777 ]
}
