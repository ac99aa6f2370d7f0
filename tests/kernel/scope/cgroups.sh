#!/usr/bin/env bash
# Creating cgroups, and putting processes back.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"
source "$TESTS/kit/src/echo.sh"
source "$TESTS/kernel/scope/helpers.sh"

test_a_process_moves_beneath_its_own_cgroup_and_returns_with_the_last_fault() {
  mkdir "$home/job"
  sleep 60 &
  pid=$!
  echo $pid >"$home/job/cgroup.procs"
  before=$(cgroup_of $pid)
  playdead dead-host 10.0.0.1 --for 1m --dry-run --scope pid:$pid >/dev/null
  playdead dead-host 10.0.0.1 --for 1m --name unscoped
  has_no_scopes
  playdead dead-host 10.0.0.2 --for 1m --scope pid:$pid --name leased
  inside=$(cgroup_of $pid)
  [ "$(dirname "$inside")" = "$before" ]
  # A user's service manager has to list the cgroup to stop the job.
  as_tester ls "$cgroups$inside" >/dev/null
  hold dead-host 10.0.0.3 --scope pid:$pid
  [ "$(cgroup_of $pid)" = "$inside" ]
  release 3
  playdead heal --no-require-hits unscoped
  [ "$(cgroup_of $pid)" = "$inside" ]
  hold dead-host 10.0.0.3 --scope pid:$pid
  playdead heal --no-require-hits leased
  [ "$(cgroup_of $pid)" = "$inside" ]
  release 3
  [ "$(cgroup_of $pid)" = "$before" ]
  has_no_scopes
}

test_a_descendant_in_another_cgroup_keeps_its_limits() {
  serve
  mkdir "$home/worker"
  mkfifo child.in
  (
    python3 -Ic "$CLIENT" child 10.0.0.2 &
    echo $! >child.pid
    wait
  ) &
  pids[child]=$!
  eventually test -e child.ready
  child=$(cat child.pid)
  echo $child >"$home/worker/cgroup.procs"
  before=$(cgroup_of $child)
  hold dead-host 10.0.0.2 --scope pid:${pids[child]}
  [ "$(dirname "$(cgroup_of $child)")" = "$before" ]
  reports child 'silence silence silence silence silence silence'
  release
  has_no_scopes
}

# tier: slow
test_nested_scopes_can_end_in_either_order() {
  serve
  serve 1
  mkfifo child.in
  for first in outer inner; do
    rm -f child.ready
    (
      python3 -Ic "$CLIENT" child 10.0.0.1 10.0.0.2 &
      echo $! >child.pid
      wait
    ) &
    pids[child]=$!
    eventually test -e child.ready
    playdead dead-host 10.0.0.1 --scope pid:${pids[child]} --name outer
    playdead dead-host 10.0.0.2 --scope pid:"$(cat child.pid)" --name inner
    playdead heal --no-require-hits $first
    reports child "$HEALTHY / silence silence silence silence silence silence"
    playdead heal --no-require-hits
    has_no_scopes
  done
}

test_after_sigkill_the_rules_vanish_and_the_next_heal_or_scoped_fault_removes_the_cgroup() {
  for next in 'heal' 'dead-host 10.0.0.1 --scope command --no-require-hits -- true'; do
    hold dead-host 10.0.0.2 --scope command
    kill -9 $holder
    eventually has_no_rules
    wait $holder || true
    eventually sh -c "! grep -qs . $home/playdead-scope-*/cgroup.procs"
    playdead $next
    has_no_scopes
  done
}

test_the_next_heal_puts_a_process_back_after_its_lease_has_expired() {
  sleep 60 &
  playdead dead-host 10.0.0.2 --scope pid:$! --for 10ms
  eventually sh -c 'playdead status | grep expired'
  playdead heal --no-require-hits
  has_no_scopes
}

test_the_root_session_moves_only_the_processes_of_its_caller() {
  sleep 60 &
  of_root=$!
  ends 4 as_tester playdead dead-host 10.0.0.2 --scope pid:$of_root --for 1m
  says "process $of_root belongs to another user"
  request() { echo "$1" | as_tester sudo -n "$PLAYDEAD" session; }
  ends 0 request '{"do":"inject","kind":"dead-host","peers":["10.0.0.2"],"scope":"pid:'$of_root'"}'
  says 'belongs to another user'
  has_no_scopes
  has_no_rules

  # A child that has become root stays where it is.
  sudoers "tester ALL=(root) NOPASSWD: $PLAYDEAD session, /usr/bin/sleep"
  as_tester sh -c 'sudo -n /usr/bin/sleep 61; :' &
  parent=$!
  eventually pgrep -xf '/usr/bin/sleep 61'
  as=as_tester hold dead-host 10.0.0.2 --scope pid:$parent
  [ "$(cat "$home"/playdead-scope-*/cgroup.procs)" = $parent ]
  release 3
  says '("sleep") belongs to another user and is not affected'
  has_no_scopes
}

# tier: slow
test_without_kernel_support_or_a_writable_hierarchy_nothing_runs() {
  is_refused() {
    for options in '' '--after 1s'; do
      ends 4 playdead dead-host 10.0.0.2 --scope command $options -- touch started
      says "$1"
      [ "$(echo "$said" | wc -l)" = 1 ]
    done
    ends 4 playdead drill 10.0.0.2:80 --scope command -- touch started
    ends 4 playdead dead-host 10.0.0.2 --scope pid:$$ --for 1m
    [ ! -e started ]
    has_no_rules
    has_no_scopes
    playdead doctor --json | jq -e '.findings[] | select(.what == "--scope") | .state == "limited"'
  }
  playdead doctor --json | jq -e '.findings[] | select(.what == "--scope") | .state == "ok"'
  PLAYDEAD_KERNEL_LACKS=cgroup is_refused '--scope needs cgroup matches'
  mount -o remount,bind,ro "$cgroups"
  is_refused 'Read-only file system'
  # The cgroups stay visible through an open directory.
  exec {home_fd}<"$home"
  home=/proc/$$/fd/$home_fd/
  umount --lazy "$cgroups"
  is_refused 'needs cgroup v2'
}

test_a_scope_works_in_a_cgroup_namespace_like_that_of_a_container() {
  serve
  ends 28 unshare --cgroup --mount sh -ec "
    umount $cgroups; mount -t cgroup2 none $cgroups
    exec playdead dead-host 10.0.0.2 --scope command -- curl -sm1 10.0.0.2:9"
  says 'to the peer'
  has_no_scopes
}
