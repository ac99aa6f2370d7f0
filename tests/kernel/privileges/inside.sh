#!/usr/bin/env bash
# `--inside` on faults and partitions, as root, with a sudo prefix and without one.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

hosts 3
nodes 3
full_sudo() { sudoers 'tester ALL=(ALL) NOPASSWD: ALL'; }
printf '#!/bin/bash\necho >"/dev/udp/$1/9"\n' >/run/bin/send
printf '#!/bin/sh\necho "$(id -un) in $(ip -br -4 addr show eth0 | grep -o "10[0-9.]*") $(grep CapEff /proc/self/status)"\n' >/run/bin/where
chmod 755 /run/bin/send /run/bin/where
none=$'CapEff:\t0000000000000000'

# tier: slow
test_the_command_runs_in_the_target_as_the_caller() {
  full_sudo
  # Otherwise one fault's failed ARP lookup would hold back the packet of the next.
  ip -n n2 neigh add 10.0.0.1 dev eth0 lladdr "$(ip netns exec n1 cat /sys/class/net/eth0/address)"
  for prefix in "as_tester playdead" "as_tester sudo $PLAYDEAD"; do
    while read -r fault; do
      ends 0 $prefix $fault --inside --require-hits -- sh -c 'where; send 10.0.0.1' </dev/null
      says "tester in 10.0.0.2 $none"
    done <<END
dead-host 10.0.0.1 --netns n2
slow 10.0.0.1 --delay 1ms --netns n2
flap lossy 10.0.0.1 --percent 100 --up 1m --down 1m --netns n2
partition n1 n2 --nodes nodes.toml --node n2
END
    ends 0 $prefix dead-host n1:9 --nodes nodes.toml --node n2 --inside --require-hits -- send n1
    ends 3 $prefix dead-host n1:9 --nodes nodes.toml --node n2 --inside --require-hits -- send n3
    [[ $said != *'add --inside'* ]]
    ends 0 $prefix hush 10.0.0.1:80 --netns n2 --inside --then 'ip -br link show br0' --no-require-hits -- where
    says br0 "in 10.0.0.2"
    ends 42 $prefix dead-host 10.0.0.1 --netns n2 --inside --no-require-hits -- sh -c 'exit 42'
    ends 127 $prefix dead-host 10.0.0.1 --netns n2 --inside --no-require-hits -- ./no-such-program
  done
  ends 0 as_tester playdead dead-host 10.0.0.1 --netns n2 --at "$(date -u -d '+4 sec' +%FT%TZ)" --inside --require-hits -- send 10.0.0.1
  ends 3 playdead dead-host 10.0.0.1:9 --netns n2 --require-hits -- true
  says 'add --inside'
  ends 0 as_tester sudo "$PLAYDEAD" dead-host 10.0.0.1 --netns n2 --inside --privileged --no-require-hits -- where
  says "root in 10.0.0.2"
  [[ $said != *"$none"* ]]
  has_no_rules
}

test_without_a_prefix_the_command_keeps_its_environment_input_and_signals() {
  full_sudo
  export VIRTUAL_ENV=/run/venv LD_LIBRARY_PATH=/run/lib PATH=/run/venv/bin:$PATH
  umask 002
  inside='playdead dead-host 10.0.0.1 --netns n2 --inside'
  show='env -u PLAYDEAD_COMMAND | sort; id; pwd; umask; grep -E "^(Cap|NoNew|SigBlk)" /proc/self/status; cat'
  as_tester sh -c "$show" <<<input >direct
  as_tester $inside --no-require-hits -- sh -c "$show" <<<input >wrapped
  diff direct wrapped
  [ "$(as_tester $inside --no-require-hits -- ls /proc/self/fd | xargs)" = '0 1 2 3' ]

  as_tester $inside --no-require-hits -- bash -c 'trap "exit 9" TERM; touch ready; while sleep 0.05; do :; done' &
  eventually test -e ready
  kill $!
  code=0
  wait $! || code=$?
  [ $code = 9 ]

  echo 'echo ready; read -r line; echo "got $line"; exec sleep infinity' >client
  type_after() {
    eventually grep -q "$1" screen
    printf "$2"
  }
  usermod --password "$(openssl passwd -6 secret)" tester
  sudoers 'tester ALL=(ALL) ALL' "tester ALL=(root) NOPASSWD: $PLAYDEAD session"
  ends 130 script -qefc "exec as_tester $inside --no-require-hits -- sh client" screen < <(
    type_after 'password for tester' 'secret\n'
    type_after ready 'hello\n'
    type_after 'got hello' '\003'
  )
  has_no_rules
}

test_the_sudoers_rule_for_sessions_does_not_let_a_command_in() {
  arguments='dead-host 10.0.0.1 --netns n2 --inside -- touch ran'
  ends 4 as_tester playdead $arguments
  says 'needs full sudo access' "sudo playdead $arguments"
  [[ $said != *active* && ! -e ran ]]
  ends 0 as_tester playdead dead-host 10.0.0.1 --netns n2 --inside --dry-run -- touch ran
  ends 4 as_tester playdead dead-host 10.0.0.1 --netns /run/netns/n2 --inside -- touch ran
  [ ! -e ran ]
  has_no_rules
}

test_anything_but_one_local_target_is_refused() {
  nodes 3 'check.command = "true"'
  echo 'nodes.far = { via = "ip netns exec n3" }' >remote.toml
  while IFS='|' read -r arguments reason; do
    ends 2 playdead $arguments -- touch ran </dev/null
    says "$reason"
  done <<END
dead-host 10.0.0.1 --inside|needs exactly one
dead-host 10.0.0.1 --inside --netns n2 --netns n3|needs exactly one
dead-host n1 n2 --inside --nodes nodes.toml|needs exactly one
dead-host n1 --inside --nodes nodes.toml --node leader|not the role leader
dead-host 10.0.0.1 --inside --nodes remote.toml --node far|--inside is not supported on a remote node
partition n1 n2 --inside --nodes nodes.toml|--node NODE --inside
partition n1 n2 --node n3 --nodes nodes.toml|--node NODE --inside
dead-host 10.0.0.1 --netns n2 --scope command|add --inside
END
  ends 2 playdead dead-host 10.0.0.1 --netns n2 --inside --hold
  says COMMAND
  [ ! -e ran ]
  has_no_rules
}
