#!/usr/bin/env bash
# The probes that verify a fault are no hits of it.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/echo.sh"

serve
nodes 2

request() { ip netns exec n1 curl -gsm 0.3 "${1:-10.0.0.2}:7000" >/dev/null || true; }
# With an unresolved neighbour, a short probe may end before the kernel sends anything.
inject() {
  for address in 10.0.0.2 fd00::2; do eventually ip netns exec n1 ping -c 1 -W 1 $address; done
  playdead "$@"
}
verify() { ends 0 playdead probe --timeout 300ms "$@"; }
heal_is_untested() {
  ends 3 playdead heal --everywhere
  says 'nothing was tested'
}

test_a_verified_fault_still_needs_a_client() {
  for host in 10.0.0.2 '[fd00::2]'; do
    inject dead-host "$host" --netns n1
    verify --netns n1
    heal_is_untested
    says "playdead's own checks"

    inject dead-host "$host" --netns n1
    verify --netns n1
    request "$host"
    ends 0 playdead heal --netns n1
  done
}

# tier: slow
test_verifying_probes_are_no_hits_of_any_kind_in_any_target() {
  for kind in dead-host dead-process hung-process; do
    for place in "${PLACES[@]}"; do
      for host in 10.0.0.2 '[fd00::2]'; do
        echo "$kind $host $place"
        inject $kind "$host:7000" $place
        verify $place --from n1
        heal_is_untested
      done
    done
  done
}

# tier: slow
test_verifying_probes_are_no_hits_in_a_partition_or_in_one_direction() {
  for options in '' --one-way; do
    inject partition n1 n2 --nodes nodes.toml $options
    verify --nodes nodes.toml
    heal_is_untested
  done
  inject dead-host 10.0.0.2:7000 --direction from --netns n1
  verify --netns n1
  heal_is_untested
}

# tier: slow
test_verifying_probes_are_no_hits_for_a_holder() {
  for fault in 'dead-process 10.0.0.2:7000' 'slow 10.0.0.2 --delay 5ms'; do
    ends 3 playdead $fault --netns n1 --name f --privileged -- playdead probe --fault f 10.0.0.2:7000 --netns n1
    says 'nothing was tested'
  done
}

# tier: slow
test_repeated_probes_do_not_use_up_the_verification_ports() {
  ends 3 playdead slow 10.0.0.2:7000 --delay 1ms --netns n1 --privileged -- \
    sh -ec 'for _ in $(seq 260); do playdead probe --netns n1 >/dev/null; done; touch verified'
  test -e verified
  says 'nothing was tested'
}

# tier: slow
test_more_addresses_than_verification_ports_are_refused() {
  ip -n n1 route add 10.1.0.0/24 via 10.0.0.2
  inject dead-host 10.1.0.0/24 --netns n1 --name f
  verify --netns n1 --fault f $(seq -f 10.1.0.%g:80 125)
  # Long enough that no probe ends before the last one has started.
  ends 1 playdead probe --timeout 5s --netns n1 --fault f $(seq -f 10.1.0.%g:80 126)
  says 'at most 125 addresses'
  heal_is_untested
}

test_a_probe_of_a_peer_is_a_client() {
  ends 0 playdead dead-process 10.0.0.2:7000 --netns n1 --inside -- playdead probe 10.0.0.2:7000
  says 'tested: hit by'
}

test_a_peer_on_a_verification_port_has_hits() {
  playdead dead-process 10.0.0.2:62300 --netns n1
  ends 7 ip netns exec n1 curl -s 10.0.0.2:62300
  ends 0 playdead heal --netns n1
}
