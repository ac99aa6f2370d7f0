#!/usr/bin/env bash
# The shell side of releases.rs.

source "$TESTS/kit/src/cluster.sh"

# write_transcript RELEASE CHECK FILE
write_transcript() {
  source "$TESTS/compat/rig.sh" "$1" "$3"
  "check_$2"
}

# tier: slow
test_a_cef9f62_host_is_not_sent_what_it_would_misread() {
  source "$TESTS/compat/rig.sh" cef9f62
  remote() { echo "nodes.n1 = { via = '$1', $2 }" >remote.toml; }
  remote ./replay-host "check = 'etcd'"
  keep="dead-process 10.0.0.2:80 --open-connections keep --node n1 --for 1m --nodes remote.toml"
  ends 4 playdead $keep; says "too old for --open-connections keep"
  for fault in "10.0.0.2 --except 10.0.0.2:22" 0.0.0.0/0:53; do
    ends 4 playdead dead-host $fault --node n1 --for 1m --nodes remote.toml; says "too old for --except and /0 peers"
  done
  ends 4 playdead slow 10.0.0.2 --delay 1ms --node n1 --nodes remote.toml; says "too old for slow faults"
  ends 4 playdead doctor --node n1 --nodes remote.toml; says "n1: remote playdead is too old"
  for subcommand in status heal; do
    ends 0 playdead $subcommand --nodes remote.toml; says "note: n1: remote playdead is too old for listing or healing"
  done
  becomes n1:yes/ --nodes remote.toml
  # The host would ignore the password and report "no quorum".
  ETCDCTL_USER=root:secret becomes n1:unknown/unknown --nodes remote.toml
  grep -q "too old" /run/health.json
  for check in "check = 'consul'" "check = { http = { live = '/' } }, client-port = 80"; do
    remote ./replay-host "$check"
    becomes n1:unknown/unknown --nodes remote.toml
    grep -q "too old" /run/health.json
  done

  remote "ip netns exec n1" "check = { http = { live = '/' } }, client-port = 80"
  becomes n1:yes/ --nodes remote.toml
  ends 0 playdead $keep
  ends 0 playdead heal --nodes remote.toml
  [[ ${said?} != *"too old"* ]]
}
