#!/usr/bin/env bash
# A process fault spares other programs.

# As in a rootless container, where rules see other user IDs than `/proc` shows.
test_a_user_is_recognized_in_a_user_namespace() {
  # playdead matches the user only if it cannot move the server to a cgroup.
  mount -o remount,bind,ro "$(findmnt --first-only -nt cgroup2 -o TARGET)"
  unshare --user --net sleep infinity &
  anchor=$!
  eventually grep -qx sleep /proc/$anchor/comm
  echo '0 100000 100' | tee /proc/$anchor/uid_map >/proc/$anchor/gid_map
  as_user() { nsenter --target $anchor --user --net --setuid "$1" "${@:2}"; }
  as_user 0 ip link set lo up
  as_user 7 /usr/bin/python3 -Ic 'import socket, time; s = socket.create_server(("", 2379)); time.sleep(300)' &
  eventually as_user 0 bash -c ': </dev/tcp/127.0.0.1/2379'
  ends 0 playdead dead-process 127.0.0.1:2379 --pid $anchor
  ends 124 as_user 7 timeout 1 bash -c ': </dev/tcp/127.0.0.1/1'
  ends 1 as_user 8 bash -c ': </dev/tcp/127.0.0.1/1'
  says "Connection refused"
}
