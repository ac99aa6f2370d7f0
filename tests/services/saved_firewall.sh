#!/usr/bin/env bash
# The round trips of a saved firewall with Debian 13's nft, which compares types more strictly than Debian 12's.

PATH=$REPOSITORY/target/tools/nft-trixie:$PATH
ends 0 nft --version
says 'nftables v1.1.'
source "$TESTS/kernel/reports/saved_firewall.sh"

test_nft_1_1_restores_a_fault_that_works_and_heals() {
  test_a_restored_firewall_has_its_own_table_and_a_fault_that_works_and_heals
}

test_nft_1_1_loads_every_kind() { test_every_kind_loads_with_and_without_a_lease; }

test_nft_1_1_loads_the_rules_of_every_place() { test_the_rules_of_a_bridge_a_server_a_partition_and_an_older_kernel_load; }

test_nft_1_1_loads_the_rules_for_nat() { test_the_rules_on_both_sides_of_nat_load; }

test_nft_1_1_loads_recorded_flows() { test_a_held_fault_loads_with_the_flows_that_it_has_recorded; }
