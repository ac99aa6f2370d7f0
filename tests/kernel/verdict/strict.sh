#!/usr/bin/env bash
# An empty test and a sound one through each entry point, by default, without the need for hits, and
# with the strict switch. The libraries have the same table in their own tests, and `quorum` in
# tests/etcd/strict_quorum.sh.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/echo.sh"
source "$TESTS/kit/src/sudo.sh"

serve
# A short test that waits for an earlier test's ARP request would match no packet.
ip -n n1 neigh replace 10.0.0.2 dev eth0 lladdr "$(ip netns exec n2 cat /sys/class/net/eth0/address)"
nodes 2 'check = "tcp", client-port = 7000'
# Like ssh, this drops the variable.
sed 's/netns = "/via = "env -u PLAYDEAD_STRICT ip netns exec /' nodes.toml >remote.toml
printf '#!/bin/sh\nsleep 0.1\n' >empty
printf '#!/bin/sh\n! ip netns exec n1 curl -sm 0.5 10.0.0.2:7000\n' >sound
chmod 755 empty sound

FAULT='dead-host 10.0.0.2 --name f'
INJECT='{"do":"inject","kind":"dead-host","peers":["10.0.0.2"],"name":"f","netns":"n1"}'

# Each entry point runs the test $1 with the command $p. $off is empty or --no-require-hits.
wrapped() { $p $FAULT $off --netns n1 --privileged -- "./$1"; }
wrapped_flap() { $p flap $FAULT $off --down 1m --up 1s --netns n1 --privileged -- "./$1"; }
wrapped_partition() { $p partition n1 n2 $off --nodes nodes.toml --privileged -- "./$1"; }
wrapped_remote() { $p $FAULT $off --node n1 --nodes remote.toml --privileged -- "./$1"; }

healed() { $p $FAULT $off --netns n1 && "./$1" && $p heal f --netns n1; }
healed_lease() { $p $FAULT $off --netns n1 --for 5m && "./$1" && $p heal --netns n1; }
healed_by_peer() { playdead $FAULT --netns n1 && "./$1" && $p heal $off 10.0.0.2 --netns n1; }
healed_partition() { $p partition n1 n2 $off --nodes nodes.toml && "./$1" && $p heal --nodes nodes.toml; }
healed_remote() { $p partition n1 n2 $off --for 5m --nodes remote.toml && "./$1" && $p heal --nodes remote.toml; }

held() {
  : >held.out
  $p $FAULT $off --netns n1 --hold >held.out &
  eventually grep -q active held.out
  "./$1"
  playdead heal f --netns n1 --no-require-hits
  wait $!
}

in_scenario() {
  { echo "steps = [{ fault = '$FAULT $off --node n1' }, { run.command = './$1' }]" && cat nodes.toml; } >scenario.toml
  $p run scenario.toml --privileged
}

# in_session TEST [REQUEST]: returns the session's exit code, or else that which the reply to REQUEST calls for.
in_session() {
  : >replies
  # shellcheck disable=SC2094 # The client waits for the reply.
  {
    jq -c "${off:+.[\"require-hits\"] = false | }." <<<"$INJECT"
    eventually grep -q name replies
    "./$1"
    [ -z "${2:-}" ] || echo "$2"
  } | $p session >replies || return
  cat replies
  return "$(tail -n 1 replies | jq 'if .ok.fails then 3 else .code // .ok.code // 0 end')"
}
session_outcome() { in_session "$1" '{"do":"outcome","name":"f","netns":"n1","heal":true}'; }
session_heal() { in_session "$1" '{"do":"heal","names":["f"],"netns":"n1"}'; }

# check_table PREFIX ENTRY_POINT...
check_table() {
  local prefix=$1 entry p off
  for entry in "${@:2}"; do
    p="$prefix $PLAYDEAD" off=''
    fails_only_if_empty "$entry"
    off=--no-require-hits
    ends 0 "$entry" empty
    for p in "$prefix $PLAYDEAD --strict" "$prefix env PLAYDEAD_STRICT=1 $PLAYDEAD"; do fails_only_if_empty "$entry"; done
  done
}

fails_only_if_empty() {
  ends 3 "$1" empty
  says 'matched no packets'
  has_no_rules
  ends 0 "$1" sound
}

test_a_failing_command_keeps_its_code_and_one_may_outlast_the_fault() {
  ends 7 playdead $FAULT -- sh -c 'exit 7'
  ends 3 playdead $FAULT --after 1m -- true
  ends 0 playdead $FAULT --after 1m --no-require-hits -- true
  ends 0 playdead $FAULT --netns n1 --for 3s --privileged -- sh -c './sound
    while playdead status --netns n1 | grep -q dead-host; do sleep 0.05; done'
  says 'healed f before the command exited'
}

test_a_command_needs_hits() { check_table '' wrapped; }

test_a_heal_needs_hits() { check_table '' healed; }

# tier: slow
test_every_other_holder_needs_hits() {
  check_table '' wrapped_flap wrapped_partition wrapped_remote held in_scenario
}

# tier: slow
test_every_other_heal_needs_hits() {
  check_table '' healed_lease healed_by_peer healed_partition healed_remote
}

# tier: slow
test_a_session_needs_hits() { check_table '' in_session session_outcome session_heal; }

# tier: slow
test_the_switch_survives_the_call_of_sudo() {
  check_table as_tester healed held in_session session_outcome
  ends 3 as_tester env PLAYDEAD_STRICT=1 "$PLAYDEAD" $FAULT --no-require-hits -- true
  ends 4 as_tester env PLAYDEAD_STRICT=1 "$PLAYDEAD" lab up
  says 'sudo env PLAYDEAD_STRICT=1 '
}

test_a_request_makes_a_session_strict() {
  local quorum='{"do":"quorum","nodes":"nodes.toml"}'
  ends 3 as_tester "$PLAYDEAD" session <<<"$quorum"$'\n{"do":"strict","id":1}\n'"$quorum"$'\n'"$INJECT"
  grep '^{' <<<"$said" | jq -es '.[0].ok.code == 0 and .[1] == {id: 1, ok: {}} and .[2].ok.code == 3'
  playdead session <<<'{"do":"strict","on":false}' | jq -e '.code == 2'
}

test_a_session_judges_a_replaced_or_expired_fault() {
  local lasting=${INJECT%\}}',"for":"5m","replace":true}'
  ends 3 playdead session <<<"$INJECT"$'\n'"$lasting"
  says 'f matched no packets'
  # A lease that outlives the session is left to heal.
  ends 3 playdead heal f --netns n1

  ends 3 playdead session < <(
    echo "${lasting/5m/200ms}"
    eventually status_is '.[0].active == false'
    sleep 1
  )
  says 'f matched no packets'
}

test_the_variable_is_on_off_or_refused() {
  for value in 1 true YES; do PLAYDEAD_STRICT=$value ends 3 playdead $FAULT --no-require-hits -- true; done
  for value in '' 0 false; do PLAYDEAD_STRICT=$value ends 0 playdead $FAULT --no-require-hits -- true; done
  PLAYDEAD_STRICT=0 ends 3 playdead $FAULT --no-require-hits --strict -- true
  PLAYDEAD_STRICT=ture ends 2 playdead $FAULT
  says 'invalid PLAYDEAD_STRICT "ture"'
  has_no_rules
}

test_a_mistyped_variable_does_not_prevent_a_heal() {
  playdead $FAULT
  PLAYDEAD_STRICT=ture ends 2 playdead heal --everywhere
  says 'healed f' 'invalid PLAYDEAD_STRICT "ture"'
  has_no_rules
  playdead $FAULT
  PLAYDEAD_STRICT=0 ends 0 playdead heal --everywhere --no-require-hits
  has_no_rules
}

# tier: slow
test_a_probe_fails_on_what_it_did_not_expect_or_verify() {
  probe() { playdead probe --netns n1 "$@"; }
  ends 0 probe 10.0.0.2:7000 --strict
  ends 0 probe 10.0.0.2:7001
  ends 3 probe 10.0.0.2:7001 --strict
  ends 0 probe 10.0.0.2:7001 --strict --expect dead-process
  ends 2 probe 10.0.0.2:7000 --strict -- true
  playdead session --strict <<<'{"do":"probe","peers":["10.0.0.2:7001"]}' | jq -e '.ok.code == 3'

  playdead $FAULT --netns n1
  ends 0 probe --strict
  playdead lossy 10.0.0.2 --percent 10 --name f --netns n1 --replace
  ends 3 probe
  says 'cannot verify f'
}
