//! Chooses a health check for a container.

use std::path::Path;

use crate::cluster::check::Check;

pub(super) fn detect_check(_image: &str, command: &[String], _ports: &[u16]) -> Option<Check> {
    command.first().is_some_and(|program| Path::new(program).ends_with("etcd")).then_some(Check::Etcd)
}
