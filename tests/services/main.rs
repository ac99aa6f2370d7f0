//! Tests that need container engines, an SSH server, ZooKeeper, Redis, NATS, Ansible or Go. `scripts/test --all` runs them.

mod ansible;
mod containers;
mod go;
mod hosts;
mod pods;
mod redis;
mod rig;
mod shipped;
mod zookeeper;
