//! Tests that need container engines, an SSH server, servers other than etcd, Ansible or Go. `scripts/test --all` runs
//! them, and `--slow` those that are not marked as extra.

testkit::require_isolation!();

mod ansible;
mod api_library;
mod api_session;
mod compose;
mod compose_evidence;
mod container_nodes;
mod containers;
mod drill_compose;
mod drill_image;
mod drill_interrupts;
mod drill_script;
mod drill_server;
mod engine_access;
mod engine_effects;
mod go;
mod hosts;
mod lost_session;
mod published_partition;
mod published_scope;
mod python;
mod redis;
mod rig;
mod rootless_ports;
mod shipped;
mod sidecar;
mod zookeeper;

testkit::shell_modules!(evidence, examples, kubernetes, lost_reply, nscd, pods, saved_firewall, survivors, systems);
