#!/usr/bin/env bash
# `--replace` on a fault that another process holds.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"
source "$TESTS/kernel/verdict/endings/stall.sh"

# The faults are in n1. `$here` selects it as a local node, and `$far` as a remote one.
hosts 2
nodes 2
sed 's/netns = "/via = "ip netns exec /' nodes.toml >remote.toml
here='--nodes nodes.toml --node n1' far='--nodes remote.toml --node n1'
printf '#!/bin/sh\ntouch ready; until [ -e ended ]; do sleep 0.05; done\n' >/run/bin/pause
chmod 777 /run/bin/pause .
declare -A pids
failed=0
# With the function, $! would be a subshell.
unset -f playdead

# start ID COMMAND...: starts a holder and waits for its fault.
start() {
  : >$1.log
  "${@:2}" >$1.log 2>&1 </dev/null &
  pids[$1]=$!
  (eventually grep -Eq 'active|flapping|"ok"' $1.log) || fail "$(cat $1.log)"
}
is_gone() { ! kill -0 ${pids[$1]}; }
# exits ID CODE: a mismatch fails the test at its end, so that the remaining cases run.
exits() {
  local code=0
  (eventually is_gone $1) || {
    code=timeout
    kill ${pids[$1]}
    wait ${pids[$1]} || true
  }
  [ $code = timeout ] || wait ${pids[$1]} || code=$?
  [ $code = $2 ] && { [ $2 = 0 ] || grep -q 'ended early: .*replaced' $1.log; } ||
    {
      echo "$1 must exit with $2 and exits with $code"
      cat $1.log
      failed=1
    }
}
has_only() {
  local found
  found=$(ip -all netns exec nft list tables | awk '$1 == "table" { print $3 }' | sort -u | xargs)
  [ "$found" = "playdead-$1" ] || fail "the tables are: $found"
}
# release ID CODE: ends the command of a holder, which must still be running.
release() {
  eventually test -e ready
  pgrep -f '^/bin/sh /run/bin/pause' >/dev/null
  touch ended
  exits "$@"
  rm ready ended
}

# `slow` needs owner tables, so only the next test covers the kernel fallback.
# tier: slow
test_a_shell_changes_the_delay_of_a_running_slow_fault() {
  request='{"do": "inject", "require-hits": false, "kind": "slow:delay=1ms", "peers": ["10.0.0.2"], "netns": "n1", "name": "lat", "key": "k"}'
  session() {
    {
      echo "$request"
      pause
      echo '{"do": "outcome", "key": "k", "heal": true}'
    } | "$@" playdead session
    grep -q '"cause":"replaced"' old.log
  }
  slow='playdead slow 10.0.0.2 --name lat'
  while IFS='|' read -r code old new; do
    echo "$old, replaced by $new"
    start old $old
    ip netns exec n1 ping -qc1 -W20 10.0.0.2 >/dev/null
    start new $new --delay 150ms --replace --no-require-hits
    [[ $old != *--hold* ]] || exits old $code
    [[ $old = *--hold* ]] || release old $code
    has_only lat
    ms=$(ip netns exec n1 ping -c1 -W20 10.0.0.2 | sed -nE 's/.*time=([0-9]+).*/\1/p')
    [ "$ms" -ge 300 ]
    kill ${pids[new]}
    exits new 0
    has_no_rules
  done <<END
0|$slow $here --delay 1ms --hold --no-require-hits|$slow $here
0|$slow $here --delay 1ms --no-require-hits -- pause|$slow $here
3|$slow $here --delay 1ms --require-hits -- pause|$slow $here
0|as_tester $slow $here --delay 1ms --hold --no-require-hits|as_tester $slow $here
0|as_tester $slow $here --delay 1ms --no-require-hits -- pause|$slow $here
3|as_tester $slow $here --delay 1ms --require-hits -- pause|as_tester $slow $here
0|session env|$slow $here
0|session as_tester|as_tester $slow $here
0|$slow $far --delay 1ms --no-require-hits -- pause|$slow $far
3|$slow $far --delay 1ms --require-hits -- pause|$slow $far
0|$slow $far --delay 1ms --hold --no-require-hits|$slow $far
END
  [ $failed = 0 ]
}

# tier: slow
test_the_peer_is_never_healthy_during_a_replacement() {
  # Without ARP, each datagram reaches the rules and would arrive at once.
  ip -n n1 neigh add 10.0.0.2 dev eth0 lladdr "$(ip netns exec n2 cat /sys/class/net/eth0/address)"
  received() { ip netns exec n2 awk '$1 == "Udp:" && $3 ~ /^[0-9]/ { print $3 }' /proc/net/snmp; }
  has_received_more() { [ "$(received)" -gt $1 ]; }
  spawn 1 sender python3 -c '
import socket, time
sender = socket.socket(type=socket.SOCK_DGRAM)
while True:
    try: sender.sendto(b"x", ("10.0.0.2", 9))
    except OSError: pass
    time.sleep(0.0002)'
  eventually has_received_more 0
  dead='playdead dead-host 10.0.0.2 --name cut' split='playdead partition n1 n2 --name cut'
  while IFS='|' read -r code old new; do
    echo "$old, replaced by $new"
    start old $old
    eventually sh -c 'playdead status --netns n1 --json | jq -en "input.faults[0].active"'
    before=$(received)
    start new $new --replace --hold --no-require-hits
    [[ $old = *pause ]] || exits old $code
    [[ $old != *pause ]] || release old $code
    has_only cut
    [ "$(received)" = $before ] || fail "$(($(received) - before)) datagrams got through"
    kill ${pids[new]}
    exits new 0
    has_no_rules
    eventually has_received_more $before
  done <<END
0|$dead $here --hold --no-require-hits|$dead $here
0|$dead $here --no-require-hits -- pause|$dead $here
3|$dead $here --require-hits -- pause|$dead $here
0|${dead/cut/overlapping} $here --hold --no-require-hits|$dead $here
0|as_tester $dead $here --hold --no-require-hits|as_tester $dead $here
0|$dead $here --up 1m --down 1m --no-require-hits|$dead $here
3|$dead $here --up 1m --down 1m --require-hits -- pause|$dead $here
0|$split --nodes nodes.toml --hold --no-require-hits|$split --nodes nodes.toml
3|as_tester $split --nodes nodes.toml --require-hits -- pause|as_tester $split --nodes nodes.toml
0|env PLAYDEAD_KERNEL_LACKS=owner $dead $here --hold --no-require-hits|env PLAYDEAD_KERNEL_LACKS=owner $dead $here
0|env PLAYDEAD_KERNEL_LACKS=owner $dead $here --no-require-hits -- pause|env PLAYDEAD_KERNEL_LACKS=owner $dead $here
3|$dead $far --require-hits -- pause|$dead $far
0|$dead $far --no-require-hits -- pause|$dead $far
0|$dead $far --hold --no-require-hits|$dead $far
END
  [ $failed = 0 ]
}

test_a_fault_that_the_library_holds_is_neither_replaced_nor_healed() {
  mkdir /etc/netns/n1
  echo '10.0.0.2 db' >/etc/netns/n1/hosts
  KIND=dead-host LEASE=0 STRICT=true CLIENT=n1 SERVER=n2 \
    "$TEST_BINARY" --exact verdict::endings::library_process --ignored --nocapture >old.log 2>&1 &
  pids[old]=$!
  eventually test -e ready
  ip netns exec n1 nft -s list ruleset >before
  for user in env as_tester; do
    ends 1 $user playdead dead-host 10.0.0.2 $here --replace --for 1m
    says "held by process $!, which uses the Rust library"
    [ "$(wc -l <<<"$said")" = 1 ]
    ends 1 $user playdead heal --no-require-hits $here
    says "held by process $!"
  done
  ip netns exec n1 nft -s list ruleset | diff before -
  ends 1 ip netns exec n1 ping -c1 -W0.1 10.0.0.2
  release old 0
  [ $failed = 0 ]
}

# `heal` would terminate the holder's command.
# tier: slow
test_the_error_for_a_taken_name_does_not_advise_heal() {
  start old playdead slow 10.0.0.2 --delay 1ms --name lat $here --no-require-hits -- pause
  for user in env as_tester; do
    for fault in 'slow 10.0.0.2 --delay 2ms --name lat' 'dead-host 10.0.0.9 --name lat'; do
      for place in "$here" "$far"; do
        [[ $user = env || $place = "$here" ]] || continue
        ends 1 $user playdead $fault $place -- true
        says --replace
        [[ $said != *heal* ]] || fail "$said"
      done
    done
  done
  release old 0
  [ $failed = 0 ]
}
