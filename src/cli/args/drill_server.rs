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
    /// drill runs this shell command on its own host in a private lab, and really kills and freezes it. This needs full
    /// sudo access, but no etcd. Each job gets a new server, and so does each round of --leads. The server runs as your
    /// user; add --user if that is root and the server refuses root, as PostgreSQL does.
    ///
    /// The command may be a script, several processes or an image. For an image, pull it first, and begin the command
    /// with `docker run` or `podman run`:
    ///
    /// `playdead drill --server 'docker run -e POSTGRES_PASSWORD=x postgres:16' --request ./works.sh -- ./service`
    ///
    /// All commands get the server's address in `$PLAYDEAD_SERVER`, and the name `server` resolves to it. The server
    /// must not listen only on loopback. `$PLAYDEAD_SHARED` is one directory for the server, the service and the
    /// checks. Use single quotes, so that your shell does not expand these variables.
    ///
    /// The server is up once it listens on a TCP port and passes --server-ready, which must happen within --timeout.
    /// After a kill, drill runs the same command again. The server's own `$PLAYDEAD_WORK` survives the kill, and so do
    /// its container's files. If the server dies by itself, the round is UNTESTED. --out saves its log.
    ///
    /// The rounds and limits are those of a drill with PEER, plus start-alone and dead-behind-proxy; see --kinds. To
    /// test leader election instead, add --leads and --ttl, and leave out --request.
    #[arg(long, value_name = "COMMAND", value_parser = check_command, help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "etcd", "scope", "inside", "with", "except", "connects_to"])]
    pub(crate) server: Option<String>,
    /// Shell command that exits with 0 once the server is ready.
    ///
    /// Use this if the server opens its port before it can serve clients. The command runs on the server's host after
    /// each start, and must succeed within --timeout.
    #[arg(long, value_name = "COMMAND", value_parser = check_command, requires = "server", help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "etcd"], hide_short_help = true)]
    pub(crate) server_ready: Option<String>,
    /// Let the service reach this port of the host, or LOCAL:HOST:PORT.
    ///
    /// drill relays the TCP port from the service's loopback in the private lab to this host's loopback. With
    /// 5433:db1:5432, the service reaches db1:5432 at 127.0.0.1:5433. Repeat the option, or separate ports with commas.
    ///
    /// The forwarded server must accept connections when drill starts, and no fault affects it. All jobs would share
    /// it, so drill runs one. With --jobs, use `$PLAYDEAD_JOB`, which counts from 1, to give each job its own database.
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
