#!/usr/bin/env bash
# Whatever the `playdead session` sudoers rule can safely do needs no sudo prefix. The rest exits with 4.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

hosts 3
nodes 2 'check = "tcp", client-port = 80'
for i in 1 2; do spawn $i web python3 -m http.server 80; done
for i in 1 2; do eventually curl -s 10.0.0.$i; done
drill='drill 10.0.0.2 --kinds dead-host --down 2s --settle 200ms --allow-offline'
printf '#!/bin/bash\nwhile echo ok; do echo >/dev/udp/10.0.0.2/9; sleep 0.1; done 2>/dev/null\n' >/run/bin/client
chmod 755 /run/bin/client

# tier: slow
test_subcommands_print_the_same_json_as_for_root() {
  # Times and counts vary, but must be present for both users.
  stable() {
    jq -S 'walk(if type == "object" then with_entries(if .value != null and
        (.key | test("_(ms|ns|s)$|^(since|expires|packets|bytes|seed|pid|owner|(recovery_)?successes)$"))
        then .value = "varies"
        else . end) else . end)' | sed -E 's/since [0-9T:.-]+Z//g; s/drill-[0-9a-f]+/drill/g; s/ +[0-9.]+ ms//g'
  }
  pd() { $user playdead --json "$@"; }
  leased() { playdead dead-host 10.0.0.2:80 --netns n1 --name f --for 1h >/dev/null; }
  is_active() { playdead status --netns n1 --json | jq -e '.faults[0].active'; }
  # held COMMAND...: the holder must exit with 0 after the command.
  held() {
    $user playdead --json dead-host 10.0.0.2 --netns n1 --hold --no-require-hits >holder &
    eventually test -s holder
    "$@"
    wait $!
    cat holder
    rm holder
    has_no_rules
  }
  stop() {
    is_active >/dev/null
    kill $!
  }
  failed=0
  while read -r line; do
    for user in env as_tester; do
      (eval "$line") >$user.raw 2>log </dev/null &
      wait $! || {
        echo "$user: $line"
        cat log $user.raw
        fail
      }
      stable <$user.raw >$user.json
      playdead heal --no-require-hits --everywhere >/dev/null
    done
    grep -q '"format"' env.json
    diff env.json as_tester.json || {
      echo "differs: $line"
      failed=1
    }
  done <<'END'
held stop
held pd heal --no-require-hits --netns n1
pd dead-host 10.0.0.2 --netns n1 --for 1h; is_active
pd dead-host 10.0.0.2 --netns n1; is_active
pd partition n1 n2 --nodes nodes.toml --for 1h; pd status --nodes nodes.toml; pd heal --no-require-hits --nodes nodes.toml; has_no_rules
pd slow 10.0.0.2 --netns n1 --delay 5ms --for 100ms --no-require-hits; has_no_rules
pd dead-host 10.0.0.2 --netns n1 --up 50ms --down 50ms --cycles 2 --no-require-hits; has_no_rules
pd dead-host 10.0.0.2 --netns n1 --for 1h --at "$(date -ud '+3 sec' +%FT%T.%NZ)"; is_active
pd dead-host 10.0.0.2 --netns n1 --dry-run; has_no_rules
leased; pd status; pd status --netns n1
leased; pd heal --no-require-hits f --netns n1; has_no_rules
leased; pd heal --no-require-hits --everywhere; has_no_rules
leased; pd renew f --for 2h --netns n1; playdead status --netns n1 | grep -E '1 ?h 59|2 ?h 0' >/dev/null
leased; pd probe --netns n1 --timeout 200ms
pd probe 10.0.0.2:81 --netns n1 --only connect --expect dead-process
pd probe 10.0.0.2:81 --from n1 --only connect --expect dead-process
pd quorum --nodes nodes.toml
pd probe 10.0.0.2:81 --expect dead-process
pd doctor --netns n1
pd $drill --netns n2 -- client
END
  [ $failed = 0 ]
}

# tier: slow
test_the_rest_exits_with_4_and_prints_the_command_to_run() {
  echo 'steps = [{ fault = "dead-host n2 --node n1" }, { run.command = "touch ran" }]' | cat - nodes.toml >run.toml
  echo 'nodes.far = { via = "ip netns exec n3" }' | cat nodes.toml - >mixed.toml
  echo 'nodes.n1 = { netns = "/run/netns/n1", check = "tcp", client-port = 80 }' >path.toml
  path='--netns /run/netns/n1' failed=0
  while read -r arguments; do
    (
      ends 4 as_tester playdead $arguments
      says "sudo playdead $arguments"
    ) </dev/null || failed=1
  done <<END
run run.toml
storm --nodes nodes.toml --for 1s -- touch ran
lab up
dead-host 10.0.0.2 --privileged -- touch ran
dead-host 10.0.0.2 --user nobody -- touch ran
$drill --netns n1 --inside -- touch ran
$drill --privileged -- touch ran
$drill --user nobody -- touch ran
$drill $path -- touch ran
dead-host 10.0.0.2 $path
dead-host 10.0.0.2 $path --hold
dead-host 10.0.0.2 $path --dry-run
dead-host 10.0.0.2 $path --up 1s --down 1s --cycles 1
slow 10.0.0.2 --delay 1ms --for 1s $path
status $path
heal $path
renew f --for 1m $path
probe $path
probe 10.0.0.2:80 $path
probe 10.0.0.2:80 --from /run/netns/n1
doctor $path
quorum --nodes path.toml
status --nodes path.toml
partition n1 far --nodes mixed.toml --for 1m
dead-host 10.0.0.2 --nodes mixed.toml --node n1 --node far --for 1m
status --nodes mixed.toml
heal --nodes mixed.toml
END
  [ $failed = 0 ]
  [ ! -e ran ]
  has_no_rules
  ends 4 as_tester playdead dead-host 10.0.0.2 --privileged -- echo 'two words'
  says "sudo playdead dead-host 10.0.0.2 --privileged -- echo 'two words'"
}

# tier: slow
test_everything_exits_with_4_if_sudo_refuses_or_is_missing() {
  sed 's/"tcp"/"etcd"/' nodes.toml >etcd.toml
  failed=0
  for search_path in /run/bin "$PATH"; do
    [ "$search_path" = /run/bin ] || sudoers 'root ALL=(ALL) ALL'
    while read -r arguments; do
      (
        ends 4 as_tester env PATH="$search_path" playdead $arguments
        says sudo
      ) </dev/null || failed=1
    done <<END
dead-host 10.0.0.2 -- /bin/touch ran
dead-host 10.0.0.2 --hold
dead-host 10.0.0.2 --for 1m
dead-host 10.0.0.2
dead-host leader --nodes etcd.toml --node n1
dead-host 10.0.0.2 --up 1s --down 1s --cycles 1
dead-host 10.0.0.2 --at $(date -ud '+1 min' +%FT%TZ)
dead-host 10.0.0.2 --netns n1 --dry-run
slow 10.0.0.2 --delay 1ms
partition n1 n2 --nodes nodes.toml
partition --isolate leader --nodes etcd.toml
partition --isolate leader --nodes etcd.toml --dry-run
status
heal
renew f --for 1m
probe
probe 10.0.0.2:80 --netns n1
quorum --nodes nodes.toml
doctor
$drill --netns n2 -- /bin/touch ran
END
  done
  [ $failed = 0 ]
  [ ! -e ran ]
  has_no_rules
}

test_an_expectation_includes_the_ping_that_only_root_may_send() {
  echo '1 0' >/proc/sys/net/ipv4/ping_group_range
  playdead dead-host 10.0.0.2 --for 1h
  ends 3 as_tester playdead probe 10.0.0.2:80 --expect hush --timeout 200ms
  says 'ping: expected'
}
