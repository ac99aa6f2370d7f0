#!/usr/bin/env bash
# What `heal` takes away, what it leaves alone, and what it says of it, on a good day and on a bad one.

# Adds a table and deletes it again, twenty times a second. Each change invalidates the dumps that are being read.
CHANGE='
import socket, struct, time
kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 12)
kernel.bind((0, 0))
def message(kind, flags, body, resource=0):
    return struct.pack("=IHHII", 20 + len(body), kind, 1 | flags, 0, 0) + struct.pack(">BBH", 2, 0, resource) + body
def change(kind, flags):
    table = message(0xA00 | kind, flags, struct.pack("=HH4s", 6, 1, b"x"))
    return message(0x10, 0, b"", 10) + table + message(0x11, 0, b"", 10)
print("begins", flush=True)
while True:
    kernel.send(change(0, 0x400))
    kernel.send(change(2, 0))
    time.sleep(0.05)
'

test_it_acts_here_and_names_what_is_active_elsewhere() {
  ip netns add one
  ip netns add two
  ends 0 playdead dead-host --netns one 10.0.0.1 --name here
  ends 0 playdead dead-host --netns two 10.0.0.1 --name there
  ends 0 ip netns exec one "$PLAYDEAD" heal --no-require-hits
  says "healed here on this host" "there is still active in two; run \`playdead heal there --netns two\`"
  ends 3 ip netns exec one "$PLAYDEAD" heal --no-require-hits there
  says "there is still active in two"
  ends 0 ip netns exec one "$PLAYDEAD" heal --no-require-hits --json
  says '"elsewhere"' '"there"'
  [ -n "$(ip netns exec two nft list tables)" ]
  ends 0 playdead heal --no-require-hits --everywhere
  says "healed there in two"
  ends 0 playdead heal --no-require-hits --everywhere
  says "nothing to heal"
}

test_a_peer_stands_for_the_faults_that_are_about_it_alone() {
  ip netns add one
  in_one() { playdead_in one "$@"; }
  ends 0 in_one dead-host 10.0.0.1
  ends 0 in_one heal --no-require-hits 10.0.0.1
  says "healed dead-host-10-0-0-1"
  ends 0 in_one dead-host 10.0.0.1 10.0.0.2 --name both
  ends 3 in_one heal --no-require-hits 10.0.0.1
  says "10.0.0.1 is not the only peer of both; run \`playdead heal both\` to heal all the peers"
  ends 0 in_one dead-host 10.0.0.1
  ends 3 in_one heal --no-require-hits 10.0.0.1
  says "healed dead-host-10-0-0-1" "not the only peer of both"
  ends 3 playdead heal --no-require-hits 10.0.0.2
  says "both is still active in one"
  ends 0 in_one dead-host fd00::1 --name six
  ends 0 in_one heal --no-require-hits '[FD00:0::1]'
  says "healed six"
  ends 0 in_one dead-host 10.0.0.3:80 --name process
  ends 0 in_one dead-host 10.0.0.0/24 --name all
  ends 3 in_one heal --no-require-hits 10.0.0.3:80
  says "healed process" "all (dead-host 10.0.0.0/24) is also active"
  ends 0 in_one heal --no-require-hits all
  ends 3 in_one heal --no-require-hits boht
  says "no fault named boht, but other faults are active"
  ends 0 in_one heal --no-require-hits both
  ends 0 in_one heal --no-require-hits both
  says "may have expired or been removed, e.g. by"
}

test_a_holder_that_was_stopped_lets_go_too() {
  ip netns add one
  "$PLAYDEAD" dead-host --netns one 10.0.0.1 --hold --no-require-hits --name held >/run/held &
  holder=$!
  eventually [ -s /run/held ]
  kill -STOP "$holder"
  ends 0 playdead heal --netns one --no-require-hits held --wait 60s
  says "healed held in one"
  wait "$holder"
}

with_slow_reads() { strace -f -o /dev/null -e trace=recvfrom -e inject=recvfrom:delay_exit=5ms "$PLAYDEAD" "$@"; }

# Somebody else's tables may be large, and change all the time. These chains fill about 200 datagrams, so a slow dump
# takes over a second and cannot fit between two changes, even on a busy machine.
# tier: slow
test_a_namespace_that_cannot_be_read_is_named_and_hides_no_other() {
  ip netns add busy
  ip netns add plain
  ends 0 playdead dead-host --netns busy 10.0.0.1 --name real
  ends 0 playdead dead-host --netns plain 10.0.0.2 --name seen
  {
    echo "table inet other {"
    printf 'chain c%0250d { }\n' {1..20000}
    echo "}"
  } | ip netns exec busy nft -f -
  ip netns exec busy python3 -c "$CHANGE" >/run/begun &
  other=$!
  eventually [ -s /run/begun ]
  ends 1 with_slow_reads status
  says seen "in busy: "
  ends 1 with_slow_reads heal --no-require-hits --everywhere --wait 3s
  says "healed seen" "in busy: "
  kill "$other"
  ends 0 playdead heal --no-require-hits --everywhere
}

test_more_namespaces_than_open_files_are_all_looked_at() {
  for i in $(seq 60); do ip netns add "n$i"; done
  ends 0 playdead dead-host --netns n1 --netns n60 10.0.0.1 --name many
  ends 0 prlimit --nofile=40:40 "$PLAYDEAD" status
  says "n1" "n60"
  ends 0 prlimit --nofile=40:40 "$PLAYDEAD" heal --no-require-hits --everywhere
  says "healed many in n1" "healed many in n60"
}

# A share of it may be about one node alone.
test_a_node_does_not_stand_for_a_partition() {
  for i in 1 2 3; do
    ip netns add "n$i"
    ip -n "n$i" link add eth0 type veth peer name other
    ip -n "n$i" addr add "10.0.0.$i/24" dev eth0
    ip -n "n$i" link set eth0 up
    printf '[nodes.n%s]\nnetns = "n%s"\n' "$i" "$i" >>/run/nodes.toml
  done
  ends 0 playdead partition n1 n2,n3 --nodes /run/nodes.toml --name split
  for i in 1 2; do
    ends 3 playdead heal --no-require-hits "n$i" --nodes /run/nodes.toml
    says "not the only peer of split; run \`playdead heal split\` to heal all the peers"
  done
  ends 0 playdead heal --no-require-hits split --nodes /run/nodes.toml
  says "healed split in n1" "healed split in n2" "healed split in n3"
}

test_what_has_expired_goes_with_every_change() {
  ip netns add one
  in_one() { playdead_in one "$@"; }
  is_expired() { in_one status | grep expired; }
  expires() {
    ends 0 in_one dead-host 10.0.0.1 --name old --for 50ms
    eventually is_expired
  }
  is_gone() { ip netns exec one nft list tables | not grep old; }
  ends 0 in_one dead-host 10.0.0.2 --name kept --for 1m
  expires
  ends 0 in_one dead-host 10.0.0.3 --name other --replace
  is_gone
  expires
  ends 0 in_one heal --no-require-hits other
  is_gone
  expires
  ends 0 in_one renew kept --for 1m
  is_gone
  ends 0 in_one status
  says kept
}

test_a_fault_that_may_lock_out_has_an_end_and_a_holder_says_who_ended_it() {
  ip netns add one
  ends 0 playdead dead-host --netns one 10.0.0.1 --allow-lockout
  says "for 10 min"
  ends 0 playdead dead-host --netns one 10.0.0.2
  says "until healed"
  "$PLAYDEAD" dead-host --netns one 10.0.0.3 --hold --no-require-hits --name held >/run/held 2>&1 &
  holder=$!
  eventually grep -q "(name: held)" /run/held
  ends 0 playdead heal --netns one --no-require-hits held
  wait "$holder"
  grep "healing after a signal from process .* (e.g. .playdead heal.)" /run/held
}

test_a_peer_heals_a_fault_in_one_direction_but_not_a_partition() {
  source "$TESTS/kit/src/cluster.sh"
  hosts 2
  nodes 2
  for name in "" "--name x"; do
    playdead dead-host 10.0.0.2 --direction from --netns n1 $name
    ends 0 playdead heal --no-require-hits 10.0.0.2 --netns n1
    says "healed"
  done
  playdead partition n1 n2 --nodes nodes.toml --name split
  ends 3 playdead heal --no-require-hits 10.0.0.2 --netns n1
  says "heal split"
  playdead heal --no-require-hits --everywhere

  # A stored table may mark neither in its comment.
  without_mark() { playdead "$@" --dry-run | sed -E 's/dead-host:(plain|shares=1)/dead-host/' | ip netns exec n1 nft -f -; }
  without_mark dead-host 10.0.0.2 --direction from --netns n1
  ends 0 playdead heal --no-require-hits 10.0.0.2 --netns n1
  says "healed"
  without_mark partition n1 n2 --one-way --nodes nodes.toml --name split
  ends 3 playdead heal --no-require-hits 10.0.0.2 --netns n1
  ends 0 playdead heal --no-require-hits split --netns n1
  says "healed"
}

# tier: slow
test_a_holder_that_cannot_be_signalled_does_not_keep_other_faults_active() {
  source "$TESTS/kit/src/cluster.sh"
  hosts 1
  cp "$PLAYDEAD" renamed
  ./renamed dead-host 10.0.0.8 --netns n1 --hold --name a &
  "$PLAYDEAD" dead-host 10.0.0.9 --netns n1 --hold --name z &
  are_active() { [ "$(playdead status --json | jq -r '[.faults[].name] | join(" ")')" = "$1" ]; }
  eventually are_active "a z"
  ends 1 playdead heal --no-require-hits --netns n1
  says "healed z" "a is held by process"
  are_active a
}

# tier: slow
test_the_kernel_closes_the_sockets_that_playdead_leaves_to_it() {
  link one two
  has_no_sockets() {
    ip netns exec one awk '$2 == 12 && $3 != 0 { exit 1 }' /proc/net/netlink &&
      ip netns exec one awk 'NR > 1 { exit 1 }' /proc/net/packet
  }
  connect_and_kill='import socket, subprocess, sys
server = socket.create_server(("127.0.0.1", 0))
client = socket.create_connection(server.getsockname())
accepted = server.accept()
subprocess.run([sys.argv[1], "dead-process", "%s:%d" % server.getsockname()], check=True)'
  for _ in $(seq 5); do
    ends 0 ip netns exec one python3 -c "$connect_and_kill" "$PLAYDEAD"
    says "1 open connection closed"
    eventually has_no_sockets
    ends 0 playdead heal --netns one --no-require-hits
    prints_nothing ip netns exec one nft list tables
    eventually has_no_sockets
  done
}
