//! Whether a dead peer is dead: on all of its connections, at all of its addresses, and beside other programs' rules.

testkit::shell_modules!(foreign_rules, leaks, moving_addresses, multicast, other_addresses, shared_cgroup);
