#!/usr/bin/env bash
# Every kind in a user namespace of one's own, where newer kernels forbid rules that write into packets: what a client
# sees there.

# inject FAULT...: starts a server, and injects the fault in its client's namespace.
inject() {
  link client peer
  daemon /run/http-8080.log ip netns exec peer python3 -m http.server --bind 10.0.0.2 8080
  server=$daemon_pid
  eventually ip netns exec client curl -s -o /dev/null http://10.0.0.2:8080
  ends 0 playdead_in client "$@"
}

heal() {
  ends 0 playdead heal --netns client --no-require-hits
  ends 0 ip netns exec client curl -s -o /dev/null http://10.0.0.2:8080
  kill "$server"
}

sees() { ends 0 playdead probe --netns client 10.0.0.2:8080 --expect "$@"; }

test_a_dead_host_is_silent() {
  inject dead-host 10.0.0.2
  sees dead-host --timeout 1500ms
  heal
}

# What ICMP errors there lack is in the note of the command.
test_a_dead_process_refuses() {
  inject dead-process 10.0.0.2:8080
  says 'forbids packet rewriting'
  sees dead-process --only connect --timeout 30s
  heal
}

test_a_hung_process_accepts_and_says_nothing() {
  inject hung-process 10.0.0.2:8080
  sees hung-process --timeout 1500ms
  heal
}

test_a_router_says_that_a_host_is_unreachable() {
  inject unreachable 10.0.0.2
  sees unreachable --only connect --timeout 30s
  heal
}

test_a_rebooted_host_resets_what_was_open() {
  inject rebooted 10.0.0.2:8080
  sees rebooted --timeout 30s
  heal
}

test_a_hush_can_be_injected() {
  inject hush 10.0.0.2:8080
  heal
}

test_a_bad_link_can_be_injected() {
  inject lossy 10.0.0.2 --percent 1
  heal
}

test_a_slow_link_delays_packets() {
  link a b
  ends 0 playdead slow --netns a 10.0.0.2 --delay 50ms --privileged -- ip netns exec a ping -c2 -i0.2 10.0.0.2
  echo $said | grep -E 'mdev = [1-9][0-9]{2}\.'
}
