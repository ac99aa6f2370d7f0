//! The options of `playdead drill --server`, and those that it shares with `--etcd`.

use std::collections::BTreeSet;

use clap::Args;

use super::drill_leads::check_command;
use crate::drill::Forward;
use crate::error::Usage;

pub(super) const SERVER: &str = "Start a server or use etcd (instead of PEER)";

#[derive(Debug, Clone, Args)]
pub(crate) struct DrillServerArgs {
    /// Start this server in a private lab, and test the service against it.
    ///
    /// Takes a shell command in single quotes, which may be `docker run` or `podman run`. The server must listen
    /// outside loopback, and the service reaches it by the name `server`. Needs full sudo access.
    #[arg(long, value_name = "COMMAND", value_parser = check_command, help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "etcd", "scope", "inside", "with", "except", "connects_to"])]
    pub(crate) server: Option<String>,
    /// Shell command that exits with 0 once the server is ready.
    ///
    /// It runs on the server's host after each start, and must succeed within --timeout.
    #[arg(long, value_name = "COMMAND", value_parser = check_command, requires = "server", help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "etcd"], hide_short_help = true)]
    pub(crate) server_ready: Option<String>,
    /// Let the service reach this port of the host, or LOCAL:HOST:PORT.
    ///
    /// With 5433:db1:5432, the service reaches db1:5432 at 127.0.0.1:5433. Repeat the option, or separate ports with
    /// commas. All jobs share the forwarded server, so --leads without --jobs runs one job.
    #[arg(long, value_name = "PORT", value_delimiter = ',', help_heading = SERVER, hide_short_help = true)]
    pub(crate) forward: Vec<Forward>,
}

impl DrillServerArgs {
    pub(super) fn check(&self) -> Result<(), Usage> {
        let mut ports = BTreeSet::new();
        for Forward { local_port, .. } in &self.forward {
            if !ports.insert(local_port) {
                return Err(Usage(format!("--forward has the local port {local_port} twice")));
            }
        }
        Ok(())
    }
}
