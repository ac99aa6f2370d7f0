#!/usr/bin/env bash
# The ways to ask for a scope, and those that cannot honour one. The Python and Go clients have their own tests.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"
source "$TESTS/kit/src/echo.sh"
source "$TESTS/kernel/scope/helpers.sh"

# tier: slow
test_a_command_is_scoped_without_a_sudo_prefix() {
  serve
  client bystander 10.0.0.2
  as=as_tester hold hung-process 10.0.0.2:7000 --scope command
  reports bystander "$HEALTHY"
  release 3
  for prefix in as_tester ''; do
    ends 28 $prefix playdead dead-host 10.0.0.2 --scope command -- curl -sm1 10.0.0.2:9
    # The command's second attempt is refused after the heal.
    ends 7 $prefix playdead dead-host 10.0.0.2 --scope command --for 3s -- \
      sh -c 'curl -sm0.5 10.0.0.2:9; [ $? = 28 ] && curl -sm60 10.0.0.2:9'
    ends 127 $prefix playdead dead-host 10.0.0.2 --scope command -- no-such-program
    has_no_scopes
    has_no_rules
  done
}

# tier: slow
test_a_command_inside_the_target_is_scoped() {
  spawn 2 web python3 -m http.server 80
  eventually curl -s 10.0.0.2
  sudoers 'tester ALL=(ALL) NOPASSWD: ALL'
  # The command fails to connect, and then waits while another program in its namespace succeeds.
  client='while curl -so /dev/null 10.0.0.2; do sleep 0.05; done; touch refused; until [ -e done ]; do sleep 0.05; done'
  for prefix in as_tester ''; do
    for start in '' '--after 100ms'; do
      rm -f refused ./done
      $prefix playdead dead-process 10.0.0.2:80 --netns n1 --inside --scope command --require-hits $start -- sh -c "$client" &
      eventually test -e refused
      ip netns exec n1 curl -so /dev/null 10.0.0.2
      touch ./done
      wait $!
      has_no_scopes
      has_no_rules
    done
  done
}

# tier: slow
test_a_drill_counts_only_its_own_client() {
  spawn 2 web python3 -m http.server 80
  eventually curl -s 10.0.0.2
  (while :; do
    curl -sm60 10.0.0.2 >/dev/null || echo failed >>bystander.log
    sleep 0.05
  done) &
  drill='drill 10.0.0.2:80 --scope command --kinds dead-process,power-cycle --down 4s --settle 200ms --json'
  as_tester playdead $drill -- curl -sm2 10.0.0.2 >report.json
  jq -e '[.rounds[1:][] | .result == "passed" and .errors > 0] == [true, true]' report.json
  ends 3 playdead $drill -- sh -c 'curl -s 10.0.0.2:81; true'
  says '"untested"' 'the program contacted 10.0.0.2:81 (tcp)'
  echo "$said" | grep -v ^playdead: | jq -e '[.rounds[1:][].contacted[].endpoint] == ["10.0.0.2:81", "10.0.0.2:81"]'
  [ ! -e bystander.log ]
  has_no_scopes
}

test_a_session_scopes_its_client_but_not_itself() {
  cat >client.py <<'END'
import json, os, socket, subprocess
session = subprocess.Popen(["playdead", "session"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
def request(**fields):
    print(json.dumps(fields), file=session.stdin)
    return json.loads(session.stdout.readline())
def cgroup(pid): return open(f"/proc/{pid}/cgroup").read()
assert "scope" in str(request(do="capabilities"))
before = cgroup("self")
fault = {"do": "inject", "kind": "dead-host", "peers": ["10.0.0.2"], "name": "f"}
for scope in "command", "process", f"command:{os.getpid()}", f"process:{session.pid + 1000}", 7:
    assert "error" in request(**fault, scope=scope), scope
assert "error" not in (reply := request(**fault, scope=f"process:{os.getpid()}")), reply
assert cgroup("self") != before == cgroup(session.pid)
assert socket.socket().connect_ex(("10.0.0.1", 81))
reply = request(do="outcome", name="f", heal=True)
assert "untested" in str(reply) and "{'endpoint': '10.0.0.1:81', 'proto': 'tcp'}" in str(reply), reply
assert cgroup("self") == before
END
  # A wrapper such as an SSH forced command may hide the caller of a root session.
  ends 1 python3 client.py
  says PLAYDEAD_TRUST_CLIENT
  PLAYDEAD_TRUST_CLIENT=1 python3 client.py
  as_tester python3 client.py
  has_no_scopes
}

test_what_cannot_honour_a_scope_is_a_usage_error() {
  nodes 2
  ends 2 playdead partition n1 n2 --nodes nodes.toml --scope command -- true
  says 'a partition separates whole nodes'
  ends 2 playdead dead-host 10.0.0.2 --scope command --for 1s
  says 'needs a COMMAND'
  for verb in dead-host drill; do
    ends 2 playdead $verb 10.0.0.2:80 --netns n1 --scope command -- true
    says 'where COMMAND runs'
  done
  for scope in process pid:0 pid:x pid:999999 unit:no-such-unit command:1 ''; do
    ends 2 playdead dead-host 10.0.0.2 --scope "$scope" --for 1s
  done
  python3 -c 'import threading, time; threading.Thread(target=time.sleep, args=[60]).start()' &
  eventually sh -c "ls /proc/$!/task | grep -vx $! >thread"
  ends 2 playdead dead-host 10.0.0.2 --scope pid:"$(cat thread)" --for 1s
  ends 2 scenario 'fault = "dead-host 10.0.0.2 --node n1 --scope command"'
  sed -i 's/netns = "/via = "ip netns exec /' nodes.toml
  ends 2 playdead dead-host 10.0.0.2 --nodes nodes.toml --node n1 --scope pid:$$ --for 1s
  says '--scope'
  has_no_rules
  has_no_scopes

  spawn 1 sleep sleep 60
  eventually test "/proc/$(cat /run/n1.pid)/ns/net" -ef /run/netns/n1
  ends 0 playdead dead-host 10.0.0.2 --scope "pid:$(cat /run/n1.pid)" --no-require-hits -- true
  says 'does not run on this host'

  # A privileged command can enter the target.
  ends 28 playdead dead-host 10.0.0.2 --netns n1 --scope command --privileged -- ip netns exec n1 curl -sm1 10.0.0.2:9
}
