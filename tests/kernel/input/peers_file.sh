#!/usr/bin/env bash
# `--peers-from`.

test_a_file_or_stdin_gives_the_same_fault_as_arguments() {
  link one two
  cd /run
  plan() { playdead_in one "$@" --dry-run | sed 's/since [^ ]*//'; }
  printf '\xef\xbb\xbf# cluster\r\n\r\n 10.0.0.2:80\t# first\r\n[fd00::2]:81, 10.0.1.0/24:82\n' >peers
  printf 'https://10.0.0.3/#fragment\r# old line ending\r10.0.0.4:83' >>peers
  for kind in dead-host dead-process hush hung-process unreachable 'lossy --percent 5' 'slow --delay 1ms' rebooted; do
    plan $kind 10.0.0.2:80 '[fd00::2]:81' 10.0.1.0/24:82 https://10.0.0.3 10.0.0.4:83 >expected
    grep -q '10.0.0.4 . tcp . 83' expected
    plan $kind --peers-from peers | diff expected -
    plan $kind --peers-from - <peers | diff expected -
    plan $kind 10.0.0.2:80 --peers-from <(tail -n +4 peers) --peers-from <(echo 10.0.0.4:83) | diff expected -
  done
}

# tier: slow
test_every_address_of_a_long_list_is_blocked() {
  link one two
  cd /run
  awk 'BEGIN { for (i = 0; i < 120000; i++) print "11." int(i / 65536) "." int(i / 256) % 256 "." i % 256 }' >peers
  echo 10.0.0.2 >>peers
  ip netns exec one ping -c 1 10.0.0.2
  ends 0 playdead dead-host --netns one --peers-from peers
  says "and 119993 more"
  ends 1 ip netns exec one ping -c 1 -W 0.2 10.0.0.2
  ip netns exec one nft list table arp "$(ip netns exec one nft list tables arp | cut -d ' ' -f 3)" |
    grep -oE '[0-9]+(\.[0-9]+){3}' | sort | diff - <(sort peers)
  ends 0 playdead heal --netns one --no-require-hits
  ip netns exec one ping -c 1 10.0.0.2
}

test_a_bad_or_empty_list_changes_nothing() {
  link one two
  cd /run
  ip netns exec one sleep 60 &
  pid=$!
  eventually [ "/proc/$pid/ns/net" -ef /run/netns/one ]
  # Without a peer, this command would make the target itself fail.
  rejects() {
    ends 2 playdead dead-host --pid "$pid" --peers-from "$1"
    says "$2"
    [ "$(wc -l <<<"$said")" = 1 ]
  }
  printf '# nothing\n\n' >empty
  rejects empty "empty contains no peers"
  rejects - "stdin contains no peers" </dev/null
  printf '10.0.0.2\r\n\r\n10.0.0.256\r\n' >typo
  rejects typo "typo:3: 10.0.0.256: invalid IPv4 address"
  rejects - "stdin:3: " <typo
  echo 'app:s3cret@10.0.0.2' >secret
  rejects secret "secret:1: invalid peer (not shown"
  iconv -t UTF-16 typo >wide
  rejects wide "wide:3: 10.0.0.256: invalid IPv4 address"
  rejects missing "cannot read missing"
  rejects /run "a directory"
  rejects - "larger than" </dev/zero
  printf 'nodes.a.netns = "one"\nsteps = [{ fault = "dead-host --peers-from typo --node a" }]\n' >scenario.toml
  ends 2 playdead run scenario.toml
  says "--peers-from is not allowed"
  prints_nothing ip netns exec one nft list tables
  kill "$pid"
}

test_node_names_resolve_and_the_list_passes_through_sudo() {
  source "$TESTS/kit/src/cluster.sh"
  source "$TESTS/kit/src/sudo.sh"
  hosts 2
  nodes 2 'client-port = 80'
  cp nodes.toml playdead.toml
  echo n2 >peers
  ends 0 playdead dead-host --peers-from peers --netns n1 --dry-run
  says '10.0.0.2 comment "n2"'
  ends 0 as_tester playdead dead-host --peers-from - --require-hits -- \
    playdead probe 10.0.0.1:80 --only connect --timeout 200ms --expect dead-host <<<10.0.0.1
  has_no_rules
}

test_a_local_process_at_the_end_of_a_long_list_is_found() {
  link one two
  cd /run
  ip netns exec two python3 -c 'import socket, time
servers = [socket.create_server(("10.0.0.2", port)) for port in (80, 81)]
print(flush=True)
time.sleep(60)' >ready &
  server=$!
  eventually [ -s ready ]
  {
    seq -f '9.0.0.%g:80' 100
    echo 10.0.0.2:80
  } >peers
  ends 0 playdead dead-process --netns two --peers-from peers --dry-run
  says "10.0.0.2 . tcp . 81"
  kill "$server"
}
