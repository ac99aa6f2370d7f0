#!/usr/bin/env bash
# Nodes, addresses and connection strings where people paste them, and the commands that playdead suggests.

source "$TESTS/kit/src/cluster.sh"

set_up() {
  hosts 3
  nodes 3 'client-port = 2379, peer-port = 2380'
  for i in 1 2 3; do ip -n "n$i" addr add "fd00::$i/64" dev eth0 nodad; done
  sed 's/netns = "/via = "ip netns exec /' nodes.toml >remote.toml
  reaches() { ip netns exec "$1" ping -c 1 -W "$DEADLINE" "$2" >/dev/null; }
  is_cut() { ! ip netns exec "$1" ping -c 1 -W 0.2 "$2" >/dev/null; }
  # shows NAMESPACE FILTER EXPECTED: compares part of the namespace's only fault.
  shows() {
    local got
    got=$("$PLAYDEAD" status --json --netns "$1" | jq -r "[.faults[] | $2] | sort | join(\" \")")
    [ "$got" = "$3" ] || fail "$2 is $got instead of $3"
  }
  heal() { "$PLAYDEAD" heal --no-require-hits --everywhere >/dev/null; }
}

# tier: slow
test_with_takes_nodes_and_host_names() {
  source "$TESTS/kit/src/sudo.sh"
  set_up
  echo '10.0.0.2 second' >>/etc/hosts
  for setup in "nodes.toml playdead" "nodes.toml as_tester playdead" "remote.toml playdead"; do
    read -r file launch <<<"$setup"
    ends 0 $launch dead-host --nodes $file n1 --with n2 --for 1h
    shows n1 '.with[]' '10.0.0.2/32 fd00::2/128'
    is_cut n2 10.0.0.1
    is_cut n2 fd00::1
    reaches n3 10.0.0.1
    heal
    ends 0 $launch dead-host --nodes $file 10.0.0.1 --node n1 --with second.,10.0.0.9 --for 1h
    shows n1 '.with[]' '10.0.0.2/32 10.0.0.9/32'
    heal
    ends 2 $launch dead-host --nodes $file 10.0.0.1 fd00::1 --node n1 --with second --for 1h
    says "--with has no IPv6 address"
    ends 1 $launch dead-host --nodes $file n1 --with n9.invalid --for 1h
    says n9.invalid
    has_no_rules
  done
  echo '{"do":"inject","kind":"dead-host","peers":"10.0.0.1","with":"second","for":"1h"}' | playdead session --netns n1
  shows n1 '.with[]' 10.0.0.2/32
  heal
  ends 0 scenario 'fault = "dead-host n1 --with n3 --node n1 --no-require-hits"' \
    'run.command = "playdead status --netns n1 | grep 10.0.0.3"'
  cp nodes.toml playdead.toml
  ends 0 playdead dead-host 10.0.0.1 fd00::1 --netns n1 --with n3
  shows n1 '.with[]' '10.0.0.3/32 fd00::3/128'
}

# tier: slow
test_a_list_of_nodes_or_pids_selects_each_target() {
  set_up
  for file in nodes.toml remote.toml; do
    ends 0 playdead dead-host 10.0.0.3 --nodes $file --node 'n1, n2' --name x --for 1h
    shows n1 .name x
    shows n2 .name x
    shows n3 .name ''
    ends 0 playdead heal --no-require-hits --nodes $file --node n1,n2
    shows n1 .name ''
    shows n2 .name ''
  done
  ends 2 playdead dead-host 10.0.0.3 --nodes nodes.toml --node n1,n9
  says 'unknown node "n9"'
  shows n1 .name ''
  for i in 1 2; do
    spawn $i sleep sh -c "touch started$i; exec sleep 600"
    eventually test -e started$i
  done
  ends 0 playdead dead-host 10.0.0.3 --pid "$(cat /run/n1.pid),$(cat /run/n2.pid)" --name y
  shows n1 .name y
  shows n2 .name y
  ip netns add n1,n2
  ends 0 playdead dead-host 10.0.0.9 --netns n1,n2 --name z
  shows n1,n2 .name z
  shows n1 .name y
}

# tier: slow
test_a_partition_takes_the_addresses_of_nodes() {
  source "$TESTS/kit/src/sudo.sh"
  set_up
  for setup in "nodes.toml playdead" "nodes.toml as_tester playdead" "remote.toml playdead"; do
    read -r file launch <<<"$setup"
    for sides in "--isolate 10.0.0.2" "--isolate http://[fd00::2]:2379" "10.0.0.2 fd00::1,n3:2379"; do
      ends 0 $launch partition --nodes $file $sides --for 1h
      is_cut n1 10.0.0.2
      is_cut n3 10.0.0.2
      reaches n1 10.0.0.3
      heal
    done
    ends 2 $launch partition --nodes $file --isolate 10.0.0.9 --for 1h
    says "no running node has the address 10.0.0.9; nodes: n1, n2, n3"
    ends 2 $launch partition --nodes $file --isolate 10.0.0.0/24 --for 1h
    says "unknown node"
    ends 2 $launch partition --nodes $file n1 redis://app:s3cret,x@10.0.0.2 --for 1h
    says "not shown"
    ends 2 $launch partition --nodes $file n1 'app:s3,cret@tcp(10.0.0.2)/db' --for 1h
    says "not shown"
  done
  # An unanswered ARP request from above would hold the ping back, and the partition would match nothing.
  # If it was the kernel's last attempt, the first ping fails, as after a real outage.
  eventually reaches n1 10.0.0.2
  ends 0 scenario 'partition = "--isolate 10.0.0.2"' 'run.command = "! ip netns exec n1 ping -c 1 -W 0.2 10.0.0.2"'
  for i in 1 2; do ip -n "n$i" addr add 10.0.0.100/32 dev eth0; done
  ends 2 playdead partition --nodes nodes.toml --isolate 10.0.0.100
  says "name one of n1, n2"
  has_no_rules
}

# tier: slow
test_a_process_fault_on_a_node_without_a_port_affects_its_ports() {
  source "$TESTS/kit/src/sudo.sh"
  set_up
  sed '/n2 =/s/netns = "n2"/via = "false", addresses = ["10.0.0.2", "fd00::2"]/' nodes.toml >mixed.toml
  for setup in "nodes.toml playdead" "remote.toml playdead" "mixed.toml as_tester playdead"; do
    read -r file launch <<<"$setup"
    for kind in dead-process hung-process hush; do
      ends 0 $launch $kind --nodes $file n2 --node n1 --for 1h
      says "n2 (10.0.0.2:2379, 10.0.0.2:2380, [fd00::2]:2379, [fd00::2]:2380)"
      heal
    done
  done
  ends 0 playdead drill n2 --nodes nodes.toml --node n1 --dry-run -- true
  says 2380
  ends 0 scenario 'fault = "dead-process n2 --node n1 --no-require-hits"' \
    'run.command = "playdead status --json --netns n1 | grep -w 2380"'
  nodes 3
  ends 2 playdead dead-process n2 --nodes nodes.toml
  says "needs a port, e.g. n2:PORT"
  ends 2 scenario 'run.command = "touch ran"' 'fault = "dead-process n2 --node n1"'
  says "needs a port"
  [ ! -e ran ]
}

test_heal_takes_a_host_name_with_a_trailing_dot() {
  set_up
  for peer in n2. n2.:80; do
    ends 0 playdead dead-host $peer --nodes nodes.toml --node n1
    ends 3 playdead heal --no-require-hits n2.:81 n. --netns n1
    ends 0 playdead heal --no-require-hits $peer --netns n1
    says healed
  done
  ends 0 playdead dead-host 10.0.0.8 --netns n1 --name a.
  ends 0 playdead dead-host 10.0.0.9 --netns n1 --name a
  ends 0 playdead heal --no-require-hits a. --netns n1
  shows n1 .name a
}

# tier: slow
test_the_shortest_wait_does_not_limit_reading_the_rules() {
  set_up
  for i in $(seq 30); do
    ip netns add "m$i"
    targets+=(--netns "m$i")
  done
  for names in x 10.0.0.9 ''; do
    ends 0 playdead dead-host 10.0.0.9 --name x "${targets[@]}"
    ends 0 playdead heal --no-require-hits $names --everywhere --wait 1ms
    [ "$(grep -c '^healed x' <<<"$said")" = 30 ]
  done
  ends 0 playdead dead-host 10.0.0.9 --name x --netns m30
  ends 3 playdead heal --no-require-hits x --wait 1ms
  says "x is still active in m30"
}

# tier: slow
test_a_record_has_no_password_of_a_connection_string() {
  set_up
  cat - nodes.toml >scenario.toml <<'END'
steps = [
  { fault = '''dead-process "host=n2 password='a\\' s3cret' port=1" --node n1''' },
  { fault = '''dead-process 'host=n2 port=2 password = s3cret' --node n1''' },
  { fault = '''dead-host 'app:s3cret@tcp6([fd00::3])/db' --node n1''' },
]
END
  ends 0 playdead -v run scenario.toml --privileged --no-require-hits --out record
  says n2
  echo "$said" >record/log
  playdead run scenario.toml --dry-run >record/plan
  playdead run scenario.toml --dry-run --json >record/plan.json
  if grep -r s3cret record; then fail; fi
}

# tier: slow
test_a_suggested_command_runs_as_printed() {
  source "$TESTS/kit/src/sudo.sh"
  set_up
  suggested() { sed -n "s/.*$1.*/\\1/p" <<<"$said"; }
  for name in 'my ns' 'a   b' "it's" '$(touch ran);*' -x $'a\tb\n1' 'é'; do
    ip netns add "$name"
    ends 0 playdead dead-host 10.0.0.9 "--netns=$name" --name x --no-require-hits
    ends 0 playdead heal --no-require-hits
    ends 0 bash -c "$(suggested 'run `\(.*\)`')"
    says "healed x"
  done
  [ ! -e ran ]

  mkdir 'my dir'
  cp nodes.toml 'my dir/playdead.toml'
  chmod 666 'my dir/playdead.toml'
  cd 'my dir'
  ends 1 playdead dead-host n2.invalid --netns n1
  ends 0 bash -c "playdead dead-host n2 --netns n1 --dry-run $(suggested 'if you trust it, use \(.*\)')"
  says 10.0.0.2
  cd ..

  ip netns add 'two  spaces'
  ends 4 as_tester playdead dead-host 10.0.0.9 --netns 'two  spaces' --privileged --no-require-hits -- true
  ends 0 bash -c "$(suggested 'run: sudo \(.*\)')"
  ends 4 as_tester playdead dead-host 10.0.0.9 --privileged -- sh -c $'true\ndb --password s3cret'
  says sudo
  [[ $said != *s3cret* ]]
}

test_a_peer_after_a_url_and_a_space_is_never_dropped() {
  set_up
  for list in 'redis://10.0.0.2/0 n3' 'redis://10.0.0.2;n3' 'http://10.0.0.2/health n3'; do
    echo "$list" >peers.txt
    ends 2 playdead dead-host "$list" --netns n1 --nodes nodes.toml
    says "separate peers with commas"
    ends 2 playdead dead-host --peers-from peers.txt --netns n1
    says "separate peers with commas"
    ends 2 scenario "fault = \"dead-host '$list' --node n1\""
    says "separate peers with commas"
    playdead session --netns n1 <<<"{\"do\":\"inject\",\"kind\":\"dead-host\",\"peers\":\"$list\"}" >reply
    grep -q "separate peers with commas" reply
  done
  prints_nothing ip netns exec n1 nft list tables
}
