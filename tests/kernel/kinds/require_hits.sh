#!/usr/bin/env bash
# Each kind: the client sees its symptom and passes, and a command that avoids the peer fails.
#
# scripts/test-vm also runs these tests on Linux 5.10 and 6.1, with an emulated CPU. So they must hold with the
# fallback, and must not have an upper time limit other than $DEADLINE.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/echo.sh"

# The client is in the script's own namespace, the server is in n2, and n1 is a bystander.
client=(python3 -IS "$TESTS/kernel/kinds/symptoms.py")
serve

# is_untested FAULT...: the fault spares the bystander, whose packets are not hits.
is_untested() {
  ends 3 playdead "$@" --privileged -- ping -c1 -w "$DEADLINE" 10.0.0.1
  says ' 1 received' 'nothing was tested'
  [[ $said != *'ended early'* ]] || fail "$said"
}

# Opens the connection that the client finds as descriptor 3.
open_connection() {
  exec 3<>/dev/tcp/10.0.0.2/7000
  echo >&3
  read -r -t "$DEADLINE" -u 3
}

# causes 'ACTION=EXPECTED...' FAULT...: checks the control, the symptoms and the recovery.
causes() {
  local symptoms
  read -ra symptoms <<<"$1"
  is_untested "${@:2}"
  open_connection
  ends 0 playdead "${@:2}" --privileged -- "${client[@]}" "${symptoms[@]}"
  says "the client saw $1"
  ends 0 "${client[@]}" request=echo
}

test_a_dead_host_is_silent() {
  causes 'open=silence connect=silence' dead-host 10.0.0.2
}

test_a_dead_process_closes_and_refuses_connections() {
  causes 'open=eof connect=ECONNREFUSED' dead-process 10.0.0.2:7000
}

test_a_hung_process_accepts_connections_but_does_not_reply() {
  causes 'open=silence request=silence' hung-process 10.0.0.2:7000
}

test_hush_hides_that_the_server_was_killed() {
  is_untested hush 10.0.0.2:7000
  open_connection
  ends 0 playdead hush 10.0.0.2:7000 --privileged -- \
    sh -ec "$KILL_SERVER"'; exec "$@"' sh "${client[@]}" open=silence connect=silence
  says 'the client saw open=silence connect=silence'
  ends 0 "${client[@]}" connect=ECONNREFUSED
}

test_an_unreachable_host_fails_connects_and_stalls_open_connections() {
  causes 'connect=EHOSTUNREACH open=silence' unreachable 10.0.0.2
}

test_a_rebooted_host_resets_only_old_connections() {
  causes 'open=ECONNRESET request=echo' rebooted 10.0.0.2
}

test_a_lossy_link_loses_some_datagrams() {
  causes loss=most lossy 10.0.0.2 --percent 50
}

test_a_slow_link_delays_replies_or_is_refused_before_linux_5_19() {
  if printf '%s\n' 5.19 "$(uname -r)" | sort --check=quiet --version-sort; then
    causes delay=500ms slow 10.0.0.2 --delay 250ms
    return
  fi
  ends 4 playdead slow 10.0.0.2 --delay 250ms --privileged -- touch started
  says 'cannot use slow' 'Linux 5.19'
  [ ! -e started ]
  prints_nothing nft list tables
  ends 0 "${client[@]}" request=echo
}

test_a_partition_is_silent() {
  ip netns attach n0 $$
  printf 'nodes.%s = { netns = "%s" }\n' client n0 server n2 >nodes.toml
  causes 'open=silence connect=silence' partition client server --nodes nodes.toml
}

test_a_flapping_host_fails_and_returns_repeatedly() {
  causes outages=repeated flap dead-host 10.0.0.2 --down 500ms --up 500ms
}
