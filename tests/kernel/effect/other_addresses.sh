#!/usr/bin/env bash
# A client must not reach a failed server at another of its addresses unnoticed.

source "$TESTS/kit/src/cluster.sh"

hosts 2
for i in 1 2; do ip -n "n$i" addr add "fd00::$i/64" dev eth0 nodad; done
ip addr add fd00::fe/64 dev br0 nodad
ln -s /proc/1/ns/net /run/netns/n0

# Answers on $PORT or 8000 of each host in its first argument. `both` is one socket for both IP families.
cat >server.py <<'END'
import contextlib, os, select, socket, sys
port = int(os.environ.get("PORT", 8000))
def listen(host):
    if host == "both":
        return socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
    return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
listeners = [listen(host) for host in sys.argv[1].split(",")]
clients = []
open("ready", "w").close()
while True:
    for one in select.select(listeners + clients, [], [])[0]:
        if one in listeners:
            clients.append(one.accept()[0])
            continue
        clients.remove(one)
        with one, contextlib.suppress(OSError):
            one.recv(999)
            one.send(b"HTTP/1.0 200 OK\r\n\r\n")
END

# serve HOSTS [ARGUMENT...]: starts a server in n2, whose program is called $program.
serve() {
  rm -f ready
  spawn 2 server bash -c 'exec -a "$0" /usr/bin/python3 -IS server.py "$@"' "${program:-/usr/bin/python3}" "$@"
  eventually test -e ready
}

# proxy HOST CONTAINER_ADDRESS
proxy() {
  program=/usr/bin/docker-proxy serve "$1" -host-ip "$1" -host-port 8000 -container-ip "$2" -container-port 80
}

# local_get HOST SECONDS FAULT...
local_get() { playdead_in n2 "${@:3}" --inside --require-hits --privileged -- curl -sS -m "$2" "$1:8000"; }

# falls_back_to_ipv6 FAULT...: for `localhost`, the order of the addresses depends on the version of curl.
falls_back_to_ipv6() {
  playdead_in n2 "$@" --inside --require-hits --privileged -- sh -c \
    '! curl -s -m 1 127.0.0.1:8000 && curl -sS -m 60 "[::1]:8000"'
}

# falls_back ADDRESS FAULT...: a client in n$client, by default n1, tries 10.0.0.2, and then gets its answer from the address.
falls_back() {
  playdead "${@:2}" --require-hits --privileged -- nsenter "--net=/run/netns/n${client:-1}" sh -c \
    '! curl -s -m 1 10.0.0.2:8000 && curl -sS -m 60 "$0:8000"' "$1"
}

test_one_loopback_address_stands_for_both() {
  serve both
  ends 28 local_get localhost 1 dead-host 127.0.0.1:8000
  ends 28 local_get localhost 1 dead-host '[::1]:8000'
  ends 0 falls_back_to_ipv6 dead-host 127.0.0.1:8000 --except '[::1]:8000'
  [[ $said != *'also listens'* ]]
}

# tier: slow
test_the_other_loopback_socket_of_a_server_has_the_fault_and_its_hits() {
  serve 127.0.0.1,::1
  for kind in dead-host 'lossy --percent 100' 'slow --delay 5s'; do
    ends 28 local_get '[::1]' 1 $kind 127.0.0.1:8000
    says 'tested: hit by'
  done
  ends 0 playdead dead-host --netns n2 127.0.0.1:8000
  ends 0 playdead dead-host --netns n2 '[::1]:8000'
}

# tier: slow
test_dockers_two_proxies_are_one_server() {
  proxy 0.0.0.0 172.17.0.2
  proxy :: 172.17.0.2
  ends 7 local_get localhost 60 dead-process 127.0.0.1:8000
  ends 7 local_get localhost 60 dead-process '[::1]:8000'
  ends 28 local_get localhost 1 dead-host 127.0.0.1:8000
}

test_another_server_on_the_other_loopback_address_stays_up() {
  proxy 127.0.0.1 172.17.0.2
  proxy ::1 172.17.0.3
  ends 0 falls_back_to_ipv6 dead-host 127.0.0.1:8000
  says 'also listens on [::1]:8000'
}

# tier: slow
test_an_answer_in_the_other_family_is_a_leak() {
  serve both
  for place in n0 n2; do
    ends 3 falls_back '[fd00::2]' dead-host --netns $place 10.0.0.2:8000
    says 'the peer delivered data from its other address [fd00::2]:8000'
  done
  for fault in 'dead-host 0.0.0.0/0:8000' 'dead-host 10.0.0.2'; do
    ends 3 falls_back '[fd00::2]' $fault --netns n1
    says 'its other address [fd00::2]:8000'
  done
  ends 3 falls_back '[fd00::2]' dead-process 10.0.0.2:8000
  says 'its other address [fd00::2]:8000'
  ends 0 falls_back '[fd00::2]' dead-process 10.0.0.2:8000 --except fd00::2
  ends 3 local_get localhost 60 dead-host 127.0.0.1
  says 'its other address [::1]:8000'
}

# tier: slow
test_an_answer_at_a_dead_hosts_second_address_is_a_leak_only_from_the_same_server() {
  for i in 3 4; do
    ip -n n2 addr add "10.0.0.$i/24" dev eth0
  done
  serve 10.0.0.2,10.0.0.3
  serve 10.0.0.4
  client=0
  for place in n0 n2; do
    curl -sS -m 60 '10.0.0.[2-4]:8000'
    ends 3 falls_back 10.0.0.3 dead-host --netns $place 10.0.0.2
    says 'its other address 10.0.0.3:8000'
    ends 0 falls_back 10.0.0.4 dead-host --netns $place 10.0.0.2
  done

  PORT=22 serve both
  ends 0 playdead dead-host --netns n2 10.0.0.2 --require-hits --privileged -- \
    sh -c '! curl -s -m 1 10.0.0.2:8000 && curl -sS -m 60 10.0.0.3:22'
}

# tier: slow
test_only_a_scopes_own_program_can_bypass_it() {
  serve both
  client=0
  fault=(dead-process 10.0.0.2:8000 --scope command)
  ends 3 falls_back '[fd00::2]' "${fault[@]}"
  says 'its other address [fd00::2]:8000'

  mkfifo begun answered
  (cat begun && curl -sS -m 60 '[fd00::2]:8000' >answered) &
  ends 0 playdead "${fault[@]}" --require-hits --privileged -- \
    sh -c ': >begun; cat answered; ! curl -s -m 60 10.0.0.2:8000'
  wait $!
}
