#!/usr/bin/env bash
# VPNs, CNIs and container engines change packet marks and act on them. Faults must work beside stand-ins for their rules.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/echo.sh"
source "$TESTS/kernel/effect/helpers.sh"

# rules PROGRAM: prints its rules. The priority -301 is that of a raw table that happens to run first.
rules() {
  echo 'table inet other {'
  case $1 in
    tailscale) echo '
      chain out { type route hook output priority -150; ct state new meta mark & 0xff0000 != 0 ct mark set meta mark & 0xff0000; }
      chain in { type filter hook prerouting priority -150; ct state established,related meta mark set ct mark & 0xff0000; }' ;;
    calico) echo '
      chain out { type route hook output priority -301; meta mark set meta mark & 0xfff0ffff; }
      chain in { type filter hook prerouting priority -301; meta mark set meta mark & 0xfff0ffff; }' ;;
    cilium) echo '
      chain out { type filter hook output priority 0; meta mark set meta mark & 0xfffff0ff | 0xc00; }' ;;
    connmark) echo '
      chain out { type route hook output priority -150; meta mark set ct mark; }
      chain in { type filter hook prerouting priority -150; meta mark set ct mark; }' ;;
    kubernetes) echo '
      chain firewall { meta mark & 0x8000 != 0 drop; ip saddr != 127.0.0.0/8 ip daddr 127.0.0.0/8 drop; }
      chain out { type filter hook output priority 0; jump firewall; }
      chain in { type filter hook input priority 0; jump firewall; }
      chain nat { type nat hook postrouting priority 100; meta mark & 0x4000 != 0 counter masquerade; }' ;;
    docker*) echo '
      chain raw { type filter hook prerouting priority -300
        ip daddr 10.0.0.2 iifname != "eth0" drop; ip6 daddr fd00::2 iifname != "eth0" drop; }' ;;
  esac
  # A NAT chain changes playdead's rules.
  [ "$1" != docker ] || echo 'chain nat { type nat hook postrouting priority 100; ip saddr 172.17.0.0/16 masquerade; }'
  echo '}'
}

# processes_fail_beside PROGRAM
processes_fail_beside() {
  rules "$1" | nft -f -
  three_on_loopback 127.0.0.1
  for fault in 'partition --isolate a --nodes nodes.toml' 'dead-process 127.0.0.1:7010' 'hung-process 127.0.0.1:7010'; do
    hold $fault
    hears_nothing b a
    hears b c stream reply dial udp
    release 0
    all_hear_each_other
  done
  nft delete table inet other
}

# a_client_sees_the_failure_beside PROGRAM
a_client_sees_the_failure_beside() {
  serve
  # `ip netns exec` would hide the cgroups.
  ip() { if [ "$1 $2" = 'netns exec' ]; then nsenter "--net=/run/netns/$3" "${@:4}"; else command ip "$@"; fi; }
  rules "$1" | ip netns exec n1 nft -f -
  [[ $1 = docker* ]] || rules "$1" | ip netns exec n2 nft -f -
  local refused='eof ECONNREFUSED ECONNREFUSED' peers='10.0.0.2:7000 [fd00::2]:7000'
  # shellcheck disable=SC2016 # The shell of `observe` expands it. Its parent is the client.
  local scope='--scope pid:$PPID'
  for place in '--netns n1' '--netns n2' "--netns n1 $scope"; do
    sees "$refused" "playdead dead-process $peers $place"
    playdead heal --no-require-hits --netns n1 --netns n2
  done
  sees "$refused" "PLAYDEAD_KERNEL_LACKS=all playdead dead-process $peers --netns n1"
  playdead heal --no-require-hits --netns n1
  sees 'silence silence silence' "playdead dead-host $peers --netns n1 $scope"
  playdead heal --no-require-hits --netns n1
  ip netns exec n1 nft list table inet other | not grep 'counter packets [1-9]'
}

# tier: slow
test_processes_fail_beside_tailscale() {
  processes_fail_beside tailscale
}

# tier: slow
test_processes_fail_beside_calico() {
  processes_fail_beside calico
}

# tier: slow
test_processes_fail_beside_cilium() {
  processes_fail_beside cilium
}

# tier: slow
test_processes_fail_beside_rules_that_replace_the_whole_mark() {
  processes_fail_beside connmark
}

# tier: slow
test_a_client_sees_the_failure_beside_tailscale() {
  a_client_sees_the_failure_beside tailscale
}

# tier: slow
test_a_client_sees_the_failure_beside_calico() {
  a_client_sees_the_failure_beside calico
}

# tier: slow
test_a_client_sees_the_failure_beside_cilium() {
  a_client_sees_the_failure_beside cilium
}

# tier: slow
test_a_client_sees_the_failure_beside_kubernetes() {
  a_client_sees_the_failure_beside kubernetes
}

# tier: slow
test_a_client_sees_the_failure_beside_docker() {
  a_client_sees_the_failure_beside docker
}

# tier: slow
test_a_client_sees_the_failure_beside_docker_without_nat() {
  a_client_sees_the_failure_beside docker_without_nat
}

test_a_client_is_refused_beside_dockers_rule_in_either_iptables() {
  serve
  for iptables in iptables-nft iptables-legacy; do
    ip netns exec n1 $iptables -t raw -A PREROUTING -d 10.0.0.2 ! -i eth0 -j DROP
    ends 7 playdead dead-process 10.0.0.2:7000 --netns n1 --inside --scope command -- curl -sm 5 10.0.0.2:7000
    ip netns exec n1 nft flush ruleset
  done
}

# tier: slow
test_a_client_sees_the_failure_beside_rules_that_replace_the_whole_mark() {
  a_client_sees_the_failure_beside connmark
}
