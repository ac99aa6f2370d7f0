#!/usr/bin/env bash
# What the private cluster of `playdead drill --etcd` needs, and what a drill leaves if it is killed with its guards.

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
  # A stored private lab may have no lock file.
  mv "/var/lib/playdead/$lab/agent/lock" .
  keeps_the_lab
  mv lock "/var/lib/playdead/$lab/agent"
  test -d "$work"
  kill -0 "$service"

  ends 1 playdead drill --etcd --request false -- false
  says "note: removed the private cluster $lab and its processes"
  not pgrep -f -- '--initial-cluster-token=private-drill|^sleep 30[01]'
  prints_nothing find /run/netns /etc/netns /var/lib/playdead -mindepth 1
  test ! -e "$work"
  test ! -e "$cgroup"
}

# tier: slow
test_a_lab_starts_only_if_the_disk_has_space_for_all_jobs() {
  mount -t tmpfs -o size=300m tmpfs /var/lib/playdead
  ends 1 playdead drill --etcd --request true -- true
  says 'disk space in /var/lib/playdead' '370 MiB' '300 MiB'
  ends 1 playdead lab up
  says 'disk space'

  mount -o remount,size=371m /var/lib/playdead
  ends 1 playdead drill --etcd --jobs 2 --request true -- true
  says '739 MiB' '--jobs'
  ends 1 playdead drill --etcd --setup 'etcdctl put a b && exit 7' --request true -- true
  says '--setup failed: exit 7'
  # The suggestions of `lab up` are for a lab that stays.
  [[ $said != *'lab down'* ]] || fail "$said"
  prints_nothing find /run/netns /var/lib/playdead -mindepth 1
  umount /var/lib/playdead
}

# Like that of etcd 3.6, this etcdctl has no `snapshot restore`.
# tier: slow
test_a_restore_needs_a_program_that_can_restore_before_the_first_round() {
  mkdir tools
  cp "$(command -v etcd)" tools
  printf '#!/bin/sh\necho "snapshot save"\n' >tools/etcdctl
  chmod 755 tools/etcdctl
  ln -s /bin/false /run/bin/etcdutl
  drill=(playdead drill --etcd --etcd-binary "$PWD/tools/etcd" --setup 'exit 7' --request true)
  ends 1 "${drill[@]}" --kinds dead-host,restore -- true
  says 'cannot restore a snapshot' etcdutl
  ends 1 "${drill[@]}" --kinds dead-host -- true
  says '--setup failed'

  ln -sf "$(command -v etcdctl)" /run/bin/etcdutl
  ends 1 "${drill[@]}" --kinds dead-host,restore -- true
  says '--setup failed'
}
