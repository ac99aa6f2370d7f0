#!/usr/bin/env bash
# A server that has a second address or a new cgroup must not escape a fault unnoticed, and its neighbours must not be
# hit.

source "$TESTS/kit/src/cluster.sh"

ip link set lo up
echo '127.0.0.1 localhost' >hosts
mount --bind hosts /etc/hosts

# listen HOST PORT: starts an HTTP server. `::` is both IP families. Sets $server to its process.
listen() {
  ${as:-} python3 -Im http.server --bind "$1" "$2" >/dev/null 2>&1 &
  server=$!
  eventually sh -c "ss -Hltnp sport = :$2 | grep -q pid=$server,"
}

# Without systemd, a unit is a cgroup with its name.
unit=playdead-test-$RANDOM$RANDOM.service
cgroup=$(findmnt -nt cgroup2 -o TARGET | sed -n 1p)/$unit
echo "$cgroup" >>"$ISOLATE_CGROUPS"
printf '#!/bin/sh\necho $$ >%s/cgroup.procs\nexec "$@"\n' "$cgroup" >/run/bin/in_unit
chmod +x /run/bin/in_unit
mkdir "$cgroup"

# curl tries both loopback addresses, whatever the hosts file says.
test_localhost_is_both_loopback_addresses() {
  listen :: 8000
  get='curl -sfo /dev/null http://localhost:8000/'
  kill -STOP $server
  ends 28 $get -m 1
  kill -CONT $server
  for fault in dead-host hung-process 'lossy --percent 100' 'slow --delay 5s'; do
    ends 28 playdead $fault localhost:8000 --require-hits --privileged -- $get -m 1
    ends 0 $get
  done
  ends 28 playdead dead-host LOCALHOST. --privileged -- $get -m 1
  ends 7 playdead dead-process localhost:8000 --privileged -- $get
  ends 0 playdead dead-host '0.0.0.0/0:8000' '[::/0]:8000' --except localhost --privileged --no-require-hits -- \
    curl -sfo /dev/null -m 60 'http://[::1]:8000/'
}

# tier: slow
test_a_probe_of_localhost_covers_the_addresses_that_have_a_listener() {
  listen :: 8000
  listen 127.0.0.1 8001
  ends 0 playdead probe localhost:8001 --expect alive --only connect
  ends 0 playdead dead-host 127.0.0.1:8000 --except '[::1]:8000'
  ends 0 playdead probe 127.0.0.1:8000 --expect dead-host --only connect
  ends 3 playdead probe localhost:8000 --expect dead-host --only connect
  ends 0 playdead heal --no-require-hits
  for kind in dead-host dead-process hung-process; do
    ends 0 playdead $kind localhost:8001
    ends 0 playdead probe
    ends 0 playdead heal --no-require-hits
  done
  ends 0 playdead slow localhost:8001 --delay 20ms --no-require-hits --privileged -- playdead probe
}

test_localhost_needs_no_ipv6() {
  sysctl -qw net.ipv6.conf.all.disable_ipv6=1
  ends 0 playdead --json dead-host localhost:8000
  says 127.0.0.1
  [[ $said != *::1* ]]
}

# Port 8000 has two unrelated servers.
# tier: slow
test_an_address_gets_a_note_if_its_port_also_listens_in_the_other_family() {
  hosts 1
  ip addr add fd00::fe/64 dev br0 nodad
  sysctl -qw net.ipv6.bindv6only=1
  listen 0.0.0.0 8000
  listen ::1 8000
  listen 0.0.0.0 8001
  listen :: 8002
  note() { playdead "$@" --dry-run 2>&1 | sed -n 's/.*also listens on \(.*\), which.*/\1/p'; }
  for kind in dead-process dead-host hung-process 'lossy --percent 5'; do
    [ "$(note $kind 127.0.0.1:8000)" = '[::1]:8000' ]
    [ "$(note $kind '[::1]:8000')" = 127.0.0.1:8000 ]
    prints_nothing note $kind localhost:8000
    prints_nothing note $kind 127.0.0.1:8001
  done
  [ "$(note dead-host 10.0.0.254:8002)" = '[fd00::fe]:8002' ]
  [ "$(note dead-host 127.0.0.1)" = '[::1]:8000,[::1]:8002' ]
  ip -n n1 addr add fd00::1/64 dev eth0 nodad
  spawn 1 http python3 -Im http.server --bind :: 80
  eventually curl -sf 10.0.0.1
  [ "$(note dead-host 10.0.0.1:80)" = '[fd00::1]:80' ]
  [ "$(note dead-process '[fd00::1]:80')" = 10.0.0.1:80 ]
  # One process serves both families.
  prints_nothing note dead-process 127.0.0.1:8002
}

# tier: slow
test_a_unit_that_restarts_ends_a_process_fault_early_but_one_that_stops_does_not() {
  as=in_unit listen 127.0.0.1 8000
  stop() {
    kill $server
    wait $server || true
    rmdir "$cgroup"
  }
  start() {
    mkdir "$cgroup"
    as=in_unit listen 127.0.0.1 8000
  }
  stale() { playdead status --json | jq -r '.faults[0].stale'; }
  # during FAULT ACTIONS: runs the actions under the fault, and sets $code to playdead's exit code.
  during() {
    rm -f active finished
    playdead $1 --require-hits --privileged -- sh -c '
            curl -sm 1 127.0.0.1:8000; touch active; until [ -e finished ]; do sleep 0.05; done' >log 2>&1 &
    local holder=$!
    eventually test -e active
    [ "$(stale)" = null ]
    eval "$2"
    touch finished
    code=0
    wait $holder || code=$?
  }
  for fault in "dead-process unit:$unit" 'dead-process 127.0.0.1:8000' "hung-process unit:$unit"; do
    during "$fault" 'stop; start; ends 0 playdead status; says STALE'
    [ $code = 3 ]
    grep 'restarted in a new cgroup' log
  done
  during "dead-process unit:$unit" 'stop; [ "$(stale)" = null ]'
  [ $code = 0 ]
}

# Like dockerd, the parent listens only on a Unix socket, and starts a server for each request.
# tier: slow
test_a_cgroup_that_holds_a_launcher_is_not_the_process_alone() {
  hosts 1
  spawn 1 http python3 -Im http.server 80
  eventually curl -sf 10.0.0.1
  in_unit python3 -Ic 'if True:
          import socket, subprocess
          control = socket.socket(socket.AF_UNIX)
          control.bind("control"); control.listen()
          subprocess.Popen(["python3", "-Im", "http.server", "8000"])
          while control.accept():
            subprocess.run("curl -so /dev/null -m 30 10.0.0.1; echo $? >code", shell=True)' >/dev/null 2>&1 &
  eventually curl -sf 127.0.0.1:8000
  ends 0 playdead dead-process 127.0.0.1:8000
  [[ $said != *unit:* ]]
  ends 7 curl -s 127.0.0.1:8000
  python3 -Ic 'import socket; socket.socket(socket.AF_UNIX).connect("control")'
  eventually test -s code
  [ "$(cat code)" = 0 ]
}

# tier: slow
test_a_start_script_belongs_to_its_process_but_a_parent_that_does_more_than_wait_does_not() {
  in_unit sh -c 'python3 -Im http.server 8000; exit' >/dev/null 2>&1 &
  eventually curl -sf 127.0.0.1:8000
  ends 0 playdead dead-process 127.0.0.1:8000 --dry-run
  says "$unit"
  echo 1 >"$cgroup/cgroup.kill"

  {
    echo 'python3 -Im http.server 8001 &'
    sleep infinity
  } |
    python3 -Ic 'import pty; pty.spawn(["in_unit", "bash", "--norc", "-i"])' >/dev/null &
  eventually curl -sf 127.0.0.1:8001
  ends 0 playdead dead-process 127.0.0.1:8001 --dry-run
  says "$unit/playdead-scope-pid-"
  echo 1 >"$cgroup/cgroup.kill"

  in_unit python3 -Ic 'if True:
          import subprocess, time
          subprocess.Popen(["python3", "-Im", "http.server", "8002"])
          time.sleep(600)' >/dev/null 2>&1 &
  eventually curl -sf 127.0.0.1:8002
  ends 0 playdead dead-process 127.0.0.1:8002 --dry-run
  says "$unit/playdead-scope-pid-"
}

# A new child cgroup changes the time of its parent's directory.
test_a_refused_fault_moves_no_process() {
  as=in_unit listen 127.0.0.1 8001
  as=in_unit listen 127.0.0.1 8000
  printf 'nodes.n%s = { netns = "/proc/self/ns/net", addresses = ["127.0.0.1"], client-port = %s }\n' \
    0 8000 1 8001 >nodes.toml
  exec 3<>/dev/tcp/127.0.0.1/8000
  eventually sh -c "ss -Htnp sport = :8000 | grep -q pid=$server,"
  login="127.0.0.1 $(ss -Htn dport = :8000 | awk '{ sub(/.*:/, "", $4); print $4 }') 127.0.0.1 8000"
  for fault in 'hung-process 127.0.0.1:8000' "dead-host 127.0.0.1 --scope pid:$server" \
    'partition n0 n1 --nodes nodes.toml'; do
    touch -d @1 "$cgroup"
    SSH_CONNECTION=$login ends 2 playdead $fault --privileged -- true
    says 'would cut off the SSH connection'
    [ "$(stat -c %Y "$cgroup")" = 1 ]
    SSH_CONNECTION=$login ends 0 playdead $fault --allow-lockout --privileged --no-require-hits -- true
    [ "$(stat -c %Y "$cgroup")" != 1 ]
  done
}
