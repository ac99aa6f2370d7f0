#!/usr/bin/env bash
# The survivors of a cluster do the same after playdead's fault as after the real failure. Each test is one row of the
# second table of scripts/fidelity.

# row_agrees ROW
row_agrees() {
  ends 0 env PLAYDEAD_TEST_BINARY="$PLAYDEAD" "$TESTS/survivors/compare" run /run/results "$1/"
  says ": same"
}

test_etcd_on_one_loopback_address_replaces_its_leader() { row_agrees etcd-localhost; }

# tier: extra
test_etcd_on_three_loopback_addresses_replaces_its_leader() { row_agrees etcd-aliases; }

# tier: extra
test_etcd_in_namespaces_replaces_its_leader() { row_agrees etcd-namespaces; }

# tier: extra
test_etcd_in_compose_replaces_its_leader() { row_agrees etcd-compose; }

test_a_keepalived_backup_takes_over_from_a_failed_master() { row_agrees keepalived-master; }

# tier: extra
test_a_failed_keepalived_backup_serves_no_client() { row_agrees keepalived-backup; }

test_sentinels_replace_a_failed_redis_master() { row_agrees redis-master; }

# tier: extra
test_a_failed_redis_replica_stays_offline() { row_agrees redis-replica; }
