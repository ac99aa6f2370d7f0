//! Where nodes come from: a nodes file, a Compose project, Kubernetes, a lab, or the member list of a running etcd.
//!
//! A source must keep a missing or doubtful member in the list, because omitting it gives wrong quorum verdicts.
//!
//! A new source is a module like `compose.rs`, with options in `cli/args` and a test against the real system in
//! `tests/services`. `detect.rs` chooses its health checks. To offer it to sessions and the library, extend
//! `MemberSource`. A root session must refuse a source that reads the caller's files or runs programs.

mod choice;
mod compose;
mod compose_servers;
mod detect;
mod etcd;
mod file;
mod kubernetes;
mod lab;
mod members;
mod selectors;
mod stray_nodes;
mod toml_errors;

pub(crate) use choice::{CheckChoice, choose_checks};
pub(crate) use compose::is_compose;
pub(crate) use etcd::{EtcdCluster, EtcdRoutes};
pub(crate) use file::{Nodes, NodesFile, directory_of, in_file};
pub(crate) use kubernetes::KubeSource;
pub(crate) use lab::{lab_nodes, look_up_host};
pub(crate) use members::MemberSource;
pub(crate) use selectors::{NamedSelector, add_node};
pub(crate) use toml_errors::{Lines, parse_naming_fields as parse_toml};
