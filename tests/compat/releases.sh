#!/usr/bin/env bash
# The shell side of releases.rs.

source "$TESTS/kit/src/cluster.sh"

# write_transcript RELEASE CHECK FILE
write_transcript() {
  source "$TESTS/compat/rig.sh" "$1" "$3"
  "check_$2"
}

test_the_nodes_and_peers_files_of_every_release_open() {
  hosts 4
  cd "$TESTS/compat" || exit
  for file in 08086de/nodes.toml {cef9f62,27cbf08,2cadd90}/playdead.toml 2cadd90/stores.toml; do
    ends 0 playdead dead-host n2 --node n1 --nodes $file --dry-run
    says 10.0.0.2
  done
  ends 0 playdead dead-host tls ssh --node n1 --nodes 27cbf08/other-keys.toml --dry-run
  says 10.0.0.2 10.0.0.3
  ends 0 playdead quorum --nodes 27cbf08/checks.toml
  says consul cockroachdb patroni nats sentinel live
  ends 0 playdead dead-host --peers-from 27cbf08/peers.txt --netns n1 --dry-run
  says 10.0.0.2 10.0.0.3 10.0.1.0/24
}

test_a_fault_that_has_recorded_no_hits_is_healed_but_does_not_pass() {
  source "$TESTS/compat/rig.sh" cef9f62
  load_rules <faults.nft
  not is_reachable 10.0.0.2
  ends 3 playdead heal --netns n1
  says 'healed leased' 'its hits are unknown'
  has_no_tables
}
