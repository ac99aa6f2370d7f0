#!/usr/bin/env bash
# The private lab of a `playdead drill --etcd` that was killed together with its guards.

source "$TESTS/kit/src/cluster.sh"

# keeps_the_lab [WRAPPER...]: this drill looks for abandoned labs, and ends before it has started its own.
keeps_the_lab() {
  ends 1 "$@" "$PLAYDEAD" drill --etcd --etcd-binary /missing --request true -- true
  says /missing
  [[ $said != *'killed drill'* ]] || fail "$said"
  [ "$(pgrep -cf -- --initial-cluster-token=private-drill)" = 3 ]
}

# tier: slow
test_the_next_drill_removes_the_lab_of_a_killed_drill_and_no_other() {
  "$PLAYDEAD" drill --etcd --timeout 5m --request 'sleep 300' -- \
    sh -c 'trap "" HUP; echo "$$ $PLAYDEAD_WORK" >/run/service; exec sleep 301' >drill.log 2>&1 &
  drill=$!
  eventually test -s /run/service
  read -r service work </run/service
  cgroup=$(findmnt -fnt cgroup2 -o TARGET)$(sed -n 's/^0:://p' "/proc/$service/cgroup")
  test -d "$cgroup"
  lab=$(ls /var/lib/playdead)
  keeps_the_lab
  keeps_the_lab unshare --pid --fork --mount-proc

  kill -STOP "$drill"
  mapfile -t guards < <(pgrep -P "$drill" -f ' guard$')
  kill -KILL "${guards[@]}" "$drill"
  not wait "$drill"

  # This drill could not kill the lab's processes.
  keeps_the_lab unshare --pid --fork --mount-proc
  # playdead 0.5.0 creates no lock file.
  mv "/var/lib/playdead/$lab/agent/lock" .
  keeps_the_lab
  mv lock "/var/lib/playdead/$lab/agent"
  test -d "$work"
  kill -0 "$service"

  ends 1 playdead drill --etcd --request false -- false
  says "note: removed lab $lab and its processes"
  not pgrep -f -- '--initial-cluster-token=private-drill|^sleep 30[01]'
  prints_nothing find /run/netns /etc/netns /var/lib/playdead -mindepth 1
  test ! -e "$work"
  test ! -e "$cgroup"
}
