#!/usr/bin/env bash
# The ways in which a program meets a fault.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/verdict/programs.sh"

is_tested_by_client() {
  release
  says "tested: hit by python3 (pid ${pids[client]})"
}

# tier: slow
test_a_watcher_that_loses_data_counts() {
  client_and_server
  watcher() {
    for fault in "dead-host $peer:80" "hung-process $peer:80"; do
      tell client "c = connect('$host')"
      # shellcheck disable=SC2086 # A kind and a peer.
      hold_here $fault
      tell server 'accepted[-1].sendall(b"event"); wait(0.05)'
      is_tested_by_client
      tell client 'abort(c)'
    done
  }
  each_view watcher
}

# tier: slow
test_a_sender_whose_acks_are_dropped_counts() {
  client_and_server
  one_way() {
    tell client "c = connect('$host')"
    hold_here dead-host "$peer:80" --direction to
    tell server 'accepted[-1].sendall(b"event"); wait(0.3)'
    is_tested_by_client
    tell client 'abort(c)'
  }
  each_view one_way
}

# tier: slow
test_a_request_on_an_open_connection_counts_for_every_kind() {
  client_and_server
  request() {
    for fault in "dead-process $peer:80" "rebooted $host" "lossy $host --percent 100" "unreachable $host"; do
      [[ $fault != unreachable* || $where != *n2 ]] || continue
      tell client "c = connect('$host')"
      # shellcheck disable=SC2086 # A kind, a peer and flags.
      hold_here $fault
      tell client 'with contextlib.suppress(OSError): c.sendall(b"request"); wait(0.05)'
      release
      tell client 'abort(c)'
    done
  }
  each_view request
}

# tier: slow
test_a_close_counts_once_the_program_has_read_it() {
  client_and_server
  subscriber() {
    for how in fin reset; do
      tell client "c = connect('$host')"
      hold_here dead-process "$peer:80" --open-connections $how
      tell client 'read_end(c)'
      is_tested_by_client
      tell client 'abort(c)'
    done
  }
  each_view subscriber
}

test_a_close_is_seen_in_playdeads_own_namespace() {
  client_and_server
  program '' outside
  tell outside "c = connect('10.0.0.2')"
  hold dead-process 10.0.0.2:80 --netns n2
  tell outside 'read_end(c)'
  release
  says "tested: hit by python3 (pid ${pids[outside]})"
}

# tier: slow
test_a_first_connect_that_gets_no_further_than_arp_counts() {
  client_and_server
  first_contact() {
    for n in 1 2; do ip -n n$n neigh flush all; done
    hold_here dead-host "$host"
    tell client "try_to_connect('$host')"
    release
  }
  each_view first_contact
  tell client "idle = [connect('10.0.0.2'), connect('fd00::2')]"
  each_view first_contact
}

# tier: slow
test_a_session_judges_an_unread_close_when_the_test_ends() {
  client_and_server
  tell client 's = Session()'
  for fault in "'dead-process', peer" "'dead-process', peer, scope='process:${pids[client]}'" "'dead-process:reset', peer"; do
    local close="peer = '10.0.0.2:80'; c = connect('10.0.0.2'); s.inject($fault)"
    tell client "$close; assert s.end('untested', later=True)['pending']"
    tell client "assert 'pending' not in s.end('untested', later=True); abort(c)"
    tell client "assert 'ok' not in s.reply('outcome', key='k')"

    for reaction in 'read_end(c)' 'c.close(); c = connect("10.0.0.2")' 'c.close(); connect("10.0.0.2").close()'; do
      tell client "$close; assert s.end('untested', later=True)['pending']; $reaction"
      tell client "assert s.end('tested', later=True)['hit_by'][0]['pid'] == os.getpid()"
    done

    tell client "$close; assert s.end('untested', later=True)['pending']; c.close(); s.end('untested', later=True)"

    # A client that cannot ask again must have read the close.
    tell client "$close; assert 'pending' not in s.end('untested'); abort(c)"
    tell client "$close; assert s.ask('count', name='f', heal=True) == [0, 0]; s.end('untested'); abort(c)"
    tell client "$close; read_end(c); assert s.ask('count', name='f', heal=True) == [0, 1]; s.end('tested'); abort(c)"
  done
  tell client "assert 'later needs key and heal' in str(s.reply('outcome', name='f', later=True))"
}

# On loopback, Linux can reuse a source port in TIME-WAIT. This test forces that with bind.
# tier: slow
test_a_reconnection_counts_although_it_reuses_a_port() {
  client_and_server
  tell client 's = Session(); serve(80); port = 20000'
  for peer in 10.0.0.2:80 '[fd00::2]:80' 127.0.0.1:80; do
    tell client "peer = '$peer'; host = peer.removesuffix(':80').strip('[]')"
    for earlier in 'close_first(connect_from(port, host)); c = connect(host)' 'c = connect_from(port, host)'; do
      for reaction in 'c = connect_from(port, host)' 'close_first(connect_from(port, host))'; do
        tell client "port += 1; $earlier; s.inject('dead-process', peer); assert s.end('untested', later=True)['pending']"
        tell client "abort(c); $reaction; s.end('tested', later=True); c.close()"
      done
    done
  done
}

test_an_older_connection_that_ends_after_the_heal_is_no_reconnection() {
  ip link set lo up
  for name in server client other; do program '' $name; done
  tell server 'serve(80)'
  tell client 's = Session()'
  for first in other server; do
    tell client "c = connect('127.0.0.1')"
    tell other "c = connect('127.0.0.1')"
    tell client "s.inject('dead-process', '127.0.0.1:80', scope='process:${pids[client]}')"
    tell client "assert s.end('untested', later=True)['pending']; c.close()"

    if [ $first = other ]; then
      tell other 'close_first(c)'
    else
      tell server 'accepted[-1].shutdown(socket.SHUT_WR)'
      tell other 'read_end(c); c.close()'
    fi
    tell client "s.end('untested', later=True)"
  done
}

test_another_programs_close_counts_only_once_it_is_read() {
  client_and_server
  program 1 other
  tell client 's = Session()'
  tell other "c = connect('10.0.0.2')"
  tell client "s.inject('dead-process', '10.0.0.2:80'); assert s.ask('count', name='f', heal=True) == [0, 0]"
  tell client "assert s.end('untested', later=True)['raw_packets'] == [0, 1]"
  tell other 'read_end(c)'
  tell client "assert s.end('tested', later=True)['hit_by'][0]['pid'] == ${pids[other]}"
}

# tier: slow
test_a_command_or_a_scenario_can_reconnect_after_the_heal() {
  client_and_server
  nodes 2
  for reaction in 'c.close(); connect("10.0.0.2").close()|0' 'c.close()|3'; do
    echo "${reaction%|*}" >reaction.py
    tell client "c = connect('10.0.0.2')"
    ends "${reaction#*|}" playdead dead-process 10.0.0.2:80 --netns n1 --for 100ms --require-hits --privileged -- sh -c \
      "while $PLAYDEAD status --netns n1 | grep -q dead-process; do sleep 0.05; done
       sleep 1; cat reaction.py >client.in; cat client.out"

    tell client "c = connect('10.0.0.2')"
    {
      echo 'require-hits = true'
      echo 'steps = [{ fault = "dead-process 10.0.0.2:80 --node n1", for = "50ms" },'
      echo '         { run = { command = "cat reaction.py >client.in; cat client.out" } }]'
      cat nodes.toml
    } >scenario.toml
    ends "${reaction#*|}" playdead run scenario.toml --privileged
  done
}

test_a_server_in_the_tests_own_process_counts() {
  ip link set lo up
  program '' test
  tell test 'serve(80); s = Session()'
  for kind in dead-host dead-process hung-process; do
    for fields in '' "scope='process:${pids[test]}'"; do
      tell test "c = connect('127.0.0.1'); s.inject('$kind', '127.0.0.1:80', $fields)"
      tell test "c.sendall(b'request'); wait(0.1); s.end('tested', later=True); abort(c)"
    done
  done
  tell test "s.inject('dead-process', '127.0.0.1:80'); try_to_connect('127.0.0.1'); s.end('tested')"
}

test_a_client_behind_a_proxy_counts_and_the_proxy_is_named() {
  client_and_server
  program 3 proxy
  tell proxy "serve(80, lambda client: relay(client, '10.0.0.2'))"
  tell client "c = connect('10.0.0.3')"
  hold dead-host 10.0.0.2 --netns n3
  tell client 'c.sendall(b"request"); wait(0.1)'
  release
  says "tested: hit by python3 (pid ${pids[proxy]})"
}

# tier: slow
test_heartbeats_count() {
  hosts 3
  nodes 3 'check = "etcd"'
  for n in 1 2 3; do start_etcd $n 3; done
  becomes 'leader:n'
  for fault in 'dead-host n1' 'hung-process n2:2380 --node n2' 'partition n1 n2,n3'; do
    # shellcheck disable=SC2086 # A subcommand and its arguments.
    ends 0 playdead $fault --nodes nodes.toml --require-hits -- sleep 2
    says 'tested: hit by'
  done
}

# tier: slow
test_a_probe_counts() {
  client_and_server
  probe() {
    [[ $where != *scope* ]] || return 0
    hold_here dead-host "$peer:80"
    playdead probe "$peer:80" --netns n1 --timeout 300ms >/dev/null || true
    release
  }
  each_view probe
}

# tier: slow
test_a_flap_keeps_the_evidence_of_its_first_phase() {
  client_and_server
  hold flap dead-host 10.0.0.2:80 --netns n1 --down 1s --up 100ms
  tell client "try_to_connect('10.0.0.2'); wait(1.5)"
  release
}

test_hush_counts_only_if_the_server_has_stopped() {
  ip link set lo up
  daemon redis.log redis-server --port 6379 --save ''
  local server=$daemon_pid
  eventually redis-cli ping
  for scope in '' '--scope command'; do
    # shellcheck disable=SC2086 # A flag and its value.
    ends 3 playdead hush localhost:6379 --require-hits $scope -- sh -c 'redis-cli ping; sleep 0.3'
    says PONG 'matched no packets' --then
  done

  program '' watcher
  tell watcher "c = socket.create_connection(('127.0.0.1', 6379)); c.sendall(b'PING\r\n'); c.recv(100)"
  hold hush localhost:6379
  kill -KILL $server
  eventually not test -e /proc/$server
  release
  says "tested: hit by python3 (pid ${pids[watcher]})" 'the only evidence is a suppressed close'

  for scope in '' '--scope command'; do
    # shellcheck disable=SC2086 # A flag and its value.
    ends 0 playdead hush localhost:6379 --require-hits $scope -- sh -c '! timeout 0.5 redis-cli ping'
    [[ $said != *'only evidence'* ]]
  done
}

test_hush_sees_a_stopped_server_in_another_namespace() {
  client_and_server
  tell client "c = connect('10.0.0.2'); idle = connect('10.0.0.2')"
  hold hush 10.0.0.2:80 --netns n1
  tell server 'accepted[-1].shutdown(socket.SHUT_RDWR); wait(0.1)'
  is_untested
  hold hush 10.0.0.2:80 --netns n1
  kill -KILL "${pids[server]}"
  eventually has_no_listener 2
  release
}

# tier: slow
test_hush_ignores_the_reset_of_a_connection_that_a_running_server_has_forgotten() {
  client_and_server
  forgotten() {
    tell client "c = connect('$host')"
    hold_here hush "$peer:80"
    tell server 'accepted[-1].shutdown(socket.SHUT_RDWR); wait(0.05)'
    tell client 'c.sendall(b"request"); wait(0.1)'
    is_untested
    says 'that a program caused or noticed'
    tell client 'abort(c)'
  }
  each_view forgotten
}

# tier: slow
test_hush_ignores_a_refusal_at_an_address_that_a_running_server_has_not_bound() {
  ip link set lo up
  program '' client
  program '' server
  for type in STREAM DGRAM; do
    for addresses in '127.0.0.1 ::1' '::1 127.0.0.1'; do
      local listen="s = bind('${addresses% *}', socket.SOCK_$type)"
      local contact="contact('${addresses#* }', socket.SOCK_$type)"

      tell server "$listen"
      hold hush localhost:80
      tell client "$contact"
      is_untested
      says 'that a program caused or noticed'

      hold hush localhost:80
      tell server 's.close()'
      tell client "$contact"
      release 0
    done
  done
}

test_hush_counts_only_a_refusal_from_the_time_when_the_server_was_down() {
  ip link set lo up
  program '' client
  program '' server
  local start="s = bind('127.0.0.1', socket.SOCK_STREAM); wait(0.3)" stop='s.close()'
  local refusal="contact('::1', socket.SOCK_STREAM); wait(0.2)"

  tell server "$start"
  hold hush localhost:80
  tell client "$refusal"
  tell server "$stop"
  is_untested

  hold hush localhost:80
  tell server "$start"
  tell client "$refusal"
  is_untested

  hold hush localhost:80
  tell server "$stop"
  tell client "$refusal"
  tell server "$start"
  release 0
}

# strace delays the first `socket` call of each thread, and thus one sample of the listeners.
# tier: slow
test_hush_sees_a_server_start_after_a_slow_sample() {
  ip link set lo up
  program '' client
  program '' server

  as='strace -fo trace -e trace=socket -e inject=socket:delay_exit=700ms:when=1' hold hush localhost:80
  tell server "wait(1); s = bind('127.0.0.1', socket.SOCK_STREAM); wait(3)"
  tell client "contact('::1', socket.SOCK_STREAM)"
  is_untested
}

test_hush_passes_a_reply_that_shares_its_segment_with_the_fin() {
  client_and_server
  reply() {
    hold_here hush "$peer:80"
    tell client "c = connect('$host')"
    tell server 'accepted[-1].send(b"reply", socket.MSG_MORE); accepted[-1].shutdown(socket.SHUT_WR)'
    tell client 'assert c.recv(9) == b"reply"; assert not select.select([c], [], [], 0.05)[0]; abort(c)'
    is_untested
  }
  # The client's namespace has no connection by which to find the server.
  tell client "idle = [connect('10.0.0.2'), connect('fd00::2')]"
  each_view reply
}

# stop_server_after CODE CLIENT SERVER CLIENT: under hush, runs the statements in turn, and then stops the listener.
stop_server_after() {
  tell server "listener = bind('$host', socket.SOCK_STREAM)"
  # From n1, only a connection identifies the server's namespace.
  tell client "idle = socket.create_connection(('$host', 80))"
  tell server 'idle, _ = listener.accept()'
  hold_here hush "$peer:80"
  tell client "c = socket.create_connection(('$host', 80)); $2"
  tell server "a, _ = listener.accept(); $3"
  tell client "$4"
  tell server 'listener.close()'
  release "$1"
  tell client 'c.close(); abort(idle)'
  tell server 'idle.close()'
}

# tier: slow
test_hush_counts_a_stopped_servers_fin_only_if_the_client_has_waited() {
  hosts 3
  for n in 1 2 3; do ip -n n$n addr add fd00::$n/64 dev eth0 nodad; done
  program 2 server
  program 1 client
  # A close more than 50 ms after the reply is a hit, so the client closes in a high-priority thread.
  tell client 'os.nice(-20)'
  closes() {
    # The client finishes its request, before or after the server's close.
    stop_server_after 3 'wait(0.1); c.close()' 'read_end(a); a.close()' pass
    stop_server_after 3 pass 'a.shutdown(socket.SHUT_WR)' 'c.send(b"bye", socket.MSG_MORE); c.close()'
    tell server 'a.close()'
    stop_server_after 3 'replies = []; thread = in_background(read_and_close, c, replies)' \
      'a.send(b"reply", socket.MSG_MORE); a.close()' 'thread.join(); assert replies == [b"reply"]'

    # It gives up, or is still waiting.
    stop_server_after 0 pass 'a.close()' 'wait(0.2); c.close()'
    stop_server_after 0 pass 'a.close()' pass
    stop_server_after 0 'c.shutdown(socket.SHUT_WR)' 'read_end(a); a.close()' pass
  }
  each_view closes
}

test_hush_ignores_requests_before_a_stop_and_after_a_restart() {
  ip link set lo up
  local server
  has_socket() { ss -Htn state "$1" sport = :6379 | grep -q .; }
  start() {
    daemon redis.log redis-server --port 6379 --bind 127.0.0.1 --save ''
    server=$daemon_pid
    eventually has_socket listening
  }
  stop() {
    kill -KILL $server
    eventually not test -e /proc/$server
  }
  request() {
    redis-cli ping
    eventually has_socket last-ack
  }

  for steps in 'request stop' 'stop start request'; do
    start
    hold hush localhost:6379
    for step in $steps; do $step; done
    is_untested
    says 'that a program caused or noticed'
    eventually not has_socket last-ack
  done
}

# Nothing listens on 10.0.0.3, as if its server had stopped before the fault.
test_hush_counts_only_the_stopped_one_of_two_servers() {
  client_and_server
  tell server "udp = bind('10.0.0.2', socket.SOCK_DGRAM)"
  tell client "c = connect('10.0.0.2')"
  for type in STREAM DGRAM; do
    hold hush 10.0.0.2:80 10.0.0.3:80 --netns n1
    tell client "contact('10.0.0.3', socket.SOCK_$type)"
    release 0
  done

  hold hush 10.0.0.2:80 10.0.0.3:80 --netns n1
  tell server 'accepted[-1].shutdown(socket.SHUT_RDWR); wait(0.05)'
  tell client 'c.sendall(b"request"); wait(0.1)'
  is_untested
}

# It writes again within microseconds of the commit, gets a reset, and never returns.
# tier: slow
test_a_busy_client_that_is_reset_at_once_counts() {
  client_and_server
  busy() {
    for fault in "dead-process $peer:80" "rebooted $host"; do
      tell client "thread = in_background(query_until_error, connect('$host'))"
      # shellcheck disable=SC2086 # A kind and a peer.
      hold_here $fault
      tell client 'thread.join()'
      release
    done
  }
  each_view busy
}

test_the_command_is_named_only_if_no_other_local_program_could_hit_the_fault() {
  hosts 2
  hit_by() {
    ends 7 playdead dead-process 10.0.0.2:80 --netns n1 "${@:2}" curl -s 10.0.0.2
    says "tested: hit by $1;"
  }
  hit_by 'the command' --inside --
  hit_by 'an unidentified local program' --privileged -- ip netns exec n1

  program 1 bystander
  hit_by 'the command' --inside --scope command --
  hit_by 'an unidentified local program' --inside --
  # The bystander is gone by the end.
  hit_by 'an unidentified local program' --inside -- sh -c "kill -9 ${pids[bystander]}"'; sleep 0.5; exec "$@"' sh
}
