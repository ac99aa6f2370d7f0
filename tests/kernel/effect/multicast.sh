#!/usr/bin/env bash
# Members that find each other by multicast, as those of VRRP do, under `dead-host --with`.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/effect/helpers.sh"

hosts 3
nodes 3

# announce N: nN keeps sending to a group of each IP version, and records what it receives as member.py does.
announce() {
  spawn "$1" announce python3 -Ic 'if True:
        import socket, struct, sys, threading, time
        name = sys.argv[1]
        device = socket.if_nametoindex("eth0")
        v4 = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        v4.bind(("", 7004))
        group = struct.pack("8si", socket.inet_aton("239.0.0.7"), device)
        v4.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, group)
        v4.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, struct.pack("8si", b"", device))
        v6 = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        v6.bind(("::", 7006))
        group = struct.pack("16si", socket.inet_pton(socket.AF_INET6, "ff05::7"), device)
        v6.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, group)
        def record(receiver):
            while data := receiver.recv(99):
                with open(f"{name}.heard", "ab") as heard:
                    heard.write(data)
        for receiver in v4, v6:
            threading.Thread(target=record, args=[receiver]).start()
        while True:
            v4.sendto(f"{name} v4 {time.time()}\n".encode(), ("239.0.0.7", 7004))
            v6.sendto(f"{name} v6 {time.time()}\n".encode(), ("ff05::7", 7006))
            time.sleep(0.05)' "n$1"
  pids[n$1]=$(cat "/run/n$1.pid")
}

start_members() {
  for i in 1 2 3; do
    ip -n "n$i" addr add "fd00::$i/64" dev eth0 nodad
    announce "$i"
  done
  hears n2 n1 v4 v6
  hears n1 n2 v4 v6
}

test_a_with_host_receives_no_multicast_from_the_peer() {
  start_members
  hold dead-host n1 --with n2 --node n2 --nodes nodes.toml
  hears_nothing n2 n1
  hears n2 n3 v4 v6
  hears n3 n1 v4 v6
  release 0
  hears n2 n1 v4 v6
}

# tier: slow
test_the_peer_receives_no_multicast_from_a_with_host_and_reports_its_own() {
  ends 0 playdead dead-host n1 --with n2 --node n1 --nodes nodes.toml --dry-run
  [[ $said != *multicasts* ]]

  start_members
  hold dead-host n1 --with n2 --node n1 --nodes nodes.toml
  hears_nothing n1 n2
  hears n1 n3 v4 v6
  hears n3 n1 v4 v6
  release 0
  says 'cannot keep its multicasts (239.0.0.7,ff05::7) from the --with hosts'
}
