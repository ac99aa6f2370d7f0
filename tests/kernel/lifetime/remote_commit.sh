#!/usr/bin/env bash
# A remote fault with only `--for` needs the confirmation of each host, unless the lockout was requested.

source "$TESTS/kit/src/cluster.sh"

hosts 2

# A login to n2 over TCP, whose session outlives the controller. The file `stall` holds back the commit request, and
# with the file `ssh`, the session can tell which connection is its login.
cat >login.py <<'END'
import os, socket, subprocess, sys, threading, time

def serve(connection):
    environment = dict(os.environ)
    if os.path.exists("ssh"):
        environment["SSH_CONNECTION"] = "%s %d %s %d" % (*connection.getpeername(), *connection.getsockname())
    command = [os.environ["PLAYDEAD"], "session"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=connection, env=environment, bufsize=0) as session:
        for line in connection.makefile("rb"):
            while b'"commit"' in line and os.path.exists("stall"):
                time.sleep(0.05)
            session.stdin.write(line)

listener = socket.create_server(("", 2222))
while True:
    threading.Thread(target=serve, args=[listener.accept()[0]]).start()
END
spawn 2 login /usr/bin/python3 -I login.py
eventually not has_no_listener 2
echo 'exec 3<>/dev/tcp/10.0.0.2/2222; sed -u "" <&3 & sed -u "" >&3' >login
cat >nodes.toml <<'END'
nodes.n1.via = "ip netns exec n1"
nodes.n2.via = "bash login"
END

has_no_rules() { prints_nothing ip netns exec "n$1" nft list tables; }

# tier: slow
test_a_partition_is_rolled_back_if_a_host_stalls_and_that_host_does_not_commit_later() {
  touch stall ssh
  ends 1 playdead partition n1 n2 --nodes nodes.toml --for 5m
  says "n2: the host did not confirm the commit within 5 s (check its load" "); rolled back on n1, n2"
  rm stall
  eventually not pgrep -f 'playdead session'
  has_no_rules 1
  has_no_rules 2

  ends 0 playdead partition n1 n2 --nodes nodes.toml --for 5m
  not has_no_rules 2
}

# tier: slow
test_a_fault_on_another_port_of_the_controller_needs_the_confirmation() {
  touch stall ssh
  ends 1 playdead dead-host 10.0.0.254:80 --node n2 --nodes nodes.toml --for 5m --allow-lockout
  says "n2: the host did not confirm the commit"
}

cuts_login() {
  local row
  for row in '3:' '0:--allow-lockout' '3:--allow-lockout --strict'; do
    ends "${row%:*}" playdead dead-host "$1" --node n2 --nodes nodes.toml --for 5m ${row#*:}
    says "no reply from n2 after the commit"
    [ "${row%:*}" = 0 ] || says "n2 did not confirm the fault"
    not has_no_rules 2
    playdead heal --no-require-hits --netns n2
  done
}

# tier: slow
test_a_fault_that_cuts_the_login_passes_only_with_allow_lockout() {
  cuts_login 10.0.0.254

  # Only the host sees where this login comes from.
  touch ssh
  sed -i 's/bash login/ip netns exec n1 bash login/' nodes.toml
  cuts_login 10.0.0.1
}
