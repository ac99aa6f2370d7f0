#!/usr/bin/env bash
# Programs that meet a fault although it sees no new data from them or for them, each beside one that does not.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/verdict/programs.sh"

client_and_server

is_hit_by_client() {
  release
  says "tested: hit by python3 (pid ${pids[client]})"
}

# has_socket N PATTERN
has_socket() { ip netns exec "n$1" ss -Htnoi state established | grep -E "$2"; }

# replace_under_stuck_request KIND...: the kind replaces a dead-host, under which the client has sent a request on `c`.
# The client runs $meanwhile before that.
replace_under_stuck_request() {
  tell client "c = connect('$host'); wait(0.1)"
  # shellcheck disable=SC2086 # Several flags.
  playdead dead-host "$peer:80" $where
  tell client "c.sendall(b'stuck'); ${meanwhile:-pass}"
  eventually has_socket 1 'backoff:[2-9]'
  hold_here "$@" "$peer:80" --replace
}

waiting_request_is_reset() {
  meanwhile='thread = in_background(lambda: (await_reset(c), c.close()))' replace_under_stuck_request "$@"
  tell client 'thread.join(); assert c.fileno() < 0'
  release
}

test_a_request_that_has_waited_since_an_earlier_fault_counts_when_it_is_reset() {
  host=10.0.0.2 peer=10.0.0.2 where='--netns n1'
  waiting_request_is_reset rebooted
  host=fd00::2 peer='[fd00::2]'
  waiting_request_is_reset rebooted
}

# tier: slow
test_the_reset_of_a_stuck_request_counts_only_if_it_is_read() {
  host=10.0.0.2 peer=10.0.0.2 where='--netns n1'
  replace_under_stuck_request rebooted
  tell client 'select.select([c], [], []); wait(2); c.close()'
  is_untested

  replace_under_stuck_request rebooted
  tell client 'select.select([c], [], [])'
  is_untested

  replace_under_stuck_request rebooted
  tell client 'await_reset(c); wait(2); c.close()'
  is_hit_by_client
}

# subscriber_behind_dnat N HOST PEER: the fault is in nN, which forwards the port 16379 of HOST to the server.
subscriber_behind_dnat() {
  tell client "c = connect('$2', 16379)"
  hold dead-process "$3" --netns "n$1"
  tell client 'c.close()'
  is_untested

  tell client "c = connect('$2', 16379)"
  hold dead-process "$3" --netns "n$1"
  tell client 'read_end(c); c.close()'
  is_hit_by_client
}

# tier: slow
test_eof_through_a_forwarded_port_counts_once_it_is_read() {
  local chain='add table inet engine; add chain inet engine in { type nat hook prerouting priority -100; }'
  ip netns exec n2 nft "$chain; add rule inet engine in tcp dport 16379 redirect to 80"
  subscriber_behind_dnat 2 10.0.0.2 10.0.0.2:16379
  subscriber_behind_dnat 2 fd00::2 '[fd00::2]:16379'

  ip netns exec n3 sysctl -qw net.ipv4.ip_forward=1
  ip netns exec n3 nft "$chain; add rule inet engine in tcp dport 16379 dnat ip to 10.0.0.2:80
    add chain inet engine out { type nat hook postrouting priority 100; }
    add rule inet engine out ct status dnat masquerade"
  subscriber_behind_dnat 3 10.0.0.3 10.0.0.3:16379
  subscriber_behind_dnat 3 10.0.0.3 10.0.0.2:80
}

# waits_for_room N: a sender in nN has filled the window. `ss` omits a window of 0.
waits_for_room() { has_socket "$1" persist && has_socket "$1" notsent | not grep snd_wnd; }

start_download() {
  eventually not has_socket 2 persist
  tell client "c = socket.create_connection(('$host', 81))"
  eventually waits_for_room 2
}

download_times_out() {
  start_download
  hold_here "$@" "$peer:81"
  tell client "read_until_timeout(c); ${afterwards:-pass}"
  is_hit_by_client
  tell client 'c.close()'
}

test_a_download_with_a_full_window_counts_once_it_has_run_dry() {
  tell server 'serve(81, flood)'
  host=10.0.0.2 peer=10.0.0.2 where='--netns n1'
  start_download
  hold_here dead-host "$peer:81"
  eventually has_raw_counts --netns n1
  is_untested
  tell client 'c.close()'

  afterwards='c.close()' download_times_out dead-host
  host=fd00::2 peer='[fd00::2]' where='--netns n2'
  download_times_out unreachable
}

test_reading_a_complete_reply_or_having_run_dry_before_is_no_hit() {
  tell client "c = connect('10.0.0.2'); c.sendall(b'ping'); select.select([c], [], [])"
  hold dead-host 10.0.0.2:80 --netns n1
  tell client 'c.recv(100); c.close()'
  is_untested

  tell server 'serve(81, flood)'
  host=10.0.0.2 start_download
  playdead dead-host 10.0.0.2:81 --netns n1 --name earlier
  tell client 'read_until_timeout(c); wait(2)'
  hold dead-host 10.0.0.2:81 --netns n1 --name later --replace
  tell client 'c.close()'
  is_untested
}

# tier: slow
test_an_upload_with_a_full_window_counts_once_it_has_run_dry() {
  tell server 'serve(81, id)'
  tell client "in_background(flood, socket.create_connection(('10.0.0.2', 81)))"
  eventually waits_for_room 1
  hold dead-host 10.0.0.2:81 --netns n1
  tell server 'read_until_timeout(accepted[-1])'
  is_hit_by_client
}
