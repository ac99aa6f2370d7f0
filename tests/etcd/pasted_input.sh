#!/usr/bin/env bash
# Roles and lab nodes, as people type them in their first commands.

source "$TESTS/kit/src/cluster.sh"

mount -t tmpfs tmpfs /etc/netns
mount -t tmpfs tmpfs /var/lib/playdead
hosts 1
playdead lab up --heartbeat-interval 500

# tier: slow
test_a_role_without_a_port_means_the_ports_of_its_member() {
  becomes leader:etcd --lab lab
  address=10.77.0.1$(leader | tr -d a-z)
  for peer in leader "$(leader)"; do
    ends 0 playdead dead-process "$peer" --node agent
    says "$(leader) ($address:2379, $address:2380,"
    ends 0 playdead probe "$address:2379" --node agent --expect dead-process
    ends 0 playdead heal --no-require-hits "$(leader)."
    says healed
  done
  ends 0 playdead hung-process a-follower --node agent --dry-run
  says 2379 2380
  ends 0 playdead drill leader --node agent --dry-run -- true
  says 2380
  ends 0 playdead dead-host agent --with leader --node agent
  ends 0 playdead status
  says "$address/32"
  ends 0 playdead heal --no-require-hits
  ends 0 playdead partition --isolate "$address" --dry-run
  says "playdead-partition-$(leader)-etcd"
}

# tier: slow
test_a_fault_on_a_lab_node_notes_that_the_target_has_no_route_to_it() {
  note="no route to etcd1 on this host"
  ends 0 playdead dead-host etcd1 --name x
  says "$note" "--node lab/agent"
  ends 0 playdead heal --no-require-hits x
  ip route add default via 10.0.0.1
  ends 0 playdead dead-process etcd1:2379 --dry-run
  says "$note"
  ends 0 playdead dead-host lab/etcd1 etcd2 --netns n1 --dry-run
  says "no route to etcd2, lab/etcd1 in n1"
  storm="playdead storm --for 3s --dry-run"
  ends 0 $storm -- true
  says "no route to etcd1, etcd2, etcd3 on this host" "--node agent"
  for options in "" "--node agent --no-require-hits -- true"; do
    ends 0 $storm $options
    [[ $said != *"no route"* ]]
  done
  ip route add 10.77.0.0/16 dev br0
  ends 0 $storm -- true
  [[ $said != *"no route"* ]]
  for target in "" "--node lab/agent" "--node switch" "--node etcd1"; do
    ends 0 playdead dead-host etcd1 $target --dry-run
    [[ $said != *"no route"* ]]
  done
}
