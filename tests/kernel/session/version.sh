#!/usr/bin/env bash
# Both ends of a session that playdead starts must have the same version.

source "$TESTS/kit/src/cluster.sh"

# n2_differs EXPRESSION: n1 and n2 are remote nodes, and sed edits the replies of n2.
n2_differs() {
  printf '%s\n' '#!/bin/sh' "ip netns exec n2 \"\$@\" | sed -u '$1'" >other
  chmod +x other
  printf '%s\n' 'nodes.n1.via = "ip netns exec n1"' 'nodes.n2 = { via = "./other", check = "etcd" }' >nodes.toml
}

test_a_host_with_another_version_is_refused_before_anything_changes() {
  hosts 2
  own=$(playdead --version)
  n2_differs 's/"version":"[^"]*"/"version":"9.1.0"/'
  for arguments in 'partition n1 n2 --for 1m' 'dead-host 10.0.0.9 --node n1,n2 --for 1m' status heal 'renew x --for 1m' \
    quorum 'quorum --wait 1s' 'dead-host leader --for 1m' 'partition --isolate leader --for 1m' \
    'doctor --node n2' 'probe 10.0.0.1:80 --node n2'; do
    ends 4 playdead $arguments --nodes nodes.toml
    says "n2: the remote host runs playdead 9.1.0, but this is $own; install the same version"
    prints_nothing ip netns exec n1 nft list tables
  done

  n2_differs 's/"protocol":[0-9]*/"protocol":1/'
  ends 4 playdead partition n1 n2 --for 1m --nodes nodes.toml
  says "n2: the remote host runs another build of $own"
  prints_nothing ip netns exec n1 nft list tables
}
