#!/usr/bin/env bash
# Root without capabilities, as in a container. sudo cannot help it, and may not be installed.

source "$TESTS/kit/src/cluster.sh"
ip netns add one

# without CAPABILITIES ARGUMENT...
without() { setpriv --bounding-set "$1" --inh-caps=-all "$PLAYDEAD" "${@:2}"; }

# advises TEXT...: like `says`, and the output neither mentions sudo nor asks for root.
advises() {
  says "$@"
  # shellcheck disable=SC2154 # `ends` sets it.
  [[ $said != *sudo* && $said != *"needs root"* ]] || fail "wrong advice for root: $said"
}

net_admin='root without CAP_NET_ADMIN: in a container, use `docker run --cap-add NET_ADMIN` or `--privileged`'
sys_admin='root without CAP_SYS_ADMIN: in a container, use `docker run --privileged`'

test_root_is_told_the_missing_capability_and_the_container_option() {
  for arguments in 'dead-host 10.0.0.1' 'dead-host 10.0.0.1 --privileged -- true' status heal doctor \
    'drill 10.0.0.1:80 -- true'; do
    ends 4 without -net_admin,-sys_admin $arguments
    advises "$net_admin"
  done
  for arguments in 'lab up' 'lab exec agent -- true' 'drill --etcd -- true' 'dead-host 10.0.0.1 --netns one'; do
    ends 4 without -sys_admin $arguments
    advises "$sys_admin"
  done
  ends 1 without -net_admin lab up
  advises "$net_admin"
  ends 0 without -net_admin session <<<'{"do": "status"}'
  advises "$net_admin" '"code":4'
}

test_a_user_is_not_sent_to_sudo_when_root_lacks_the_capability() {
  source "$TESTS/kit/src/sudo.sh"
  ends 4 setpriv --bounding-set -net_admin --inh-caps=-all as_tester "$PLAYDEAD" dead-host 10.0.0.1
  advises "$net_admin"
}

test_root_under_an_outer_playdead_is_told_to_keep_its_privileges() {
  for arguments in status doctor 'lab status'; do
    ends 4 playdead dead-host 10.0.0.1 -- "$PLAYDEAD" $arguments
    advises 'if playdead started it, pass --privileged to the outer playdead'
    [[ $said != *docker* && $said != *no_new_privs* ]] || fail "$said"
  done
  ends 4 playdead dead-host 10.0.0.1 -- "$PLAYDEAD" lab exec agent -- true
  advises 'replace lab exec by'
  [[ $said != *"outer playdead"* ]] || fail "$said"
}

test_root_with_the_capability_is_told_what_else_denies_it() {
  ends 1 strace -f -o /dev/null -e trace=unshare -e inject=unshare:error=EPERM "$PLAYDEAD" lab up
  advises 'cannot create a network namespace' 'seccomp or AppArmor' 'docker run --privileged'
  ends 4 unshare --map-root-user "$PLAYDEAD" dead-host 10.0.0.1
  advises 'root only in its user namespace'
}

test_root_is_told_the_cure_for_a_read_only_mount() {
  local cure='Read-only file system (os error 30); in a container, use `docker run --privileged`'
  ip link set lo up
  mount -o remount,bind,ro "$(findmnt --first-only --noheadings --types cgroup2 --output TARGET)"
  ends 4 playdead dead-host 10.0.0.1 --scope command -- true
  advises 'cannot create the cgroup' "$cure"
  mount --bind -o ro /proc/sys /proc/sys
  ends 1 playdead lab up
  advises 'cannot set net/' "$cure"
}

test_a_suggested_command_has_sudo_only_if_root_came_through_it() {
  ends 0 playdead lab status
  advises '`playdead lab up`'
  ends 1 playdead lab kill etcd1 --lab other
  advises '`playdead lab up --lab other`'

  SUDO_UID=65534 ends 0 playdead lab status
  says '`sudo playdead lab up`'
  SUDO_UID=65534 ends 1 playdead lab kill etcd1
  says '`sudo playdead lab up`'
}
