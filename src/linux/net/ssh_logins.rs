//! Finds the caller's SSH connections.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::LazyLock;

use anyhow::Result;

use crate::id::{Inode, ProcessId};
use crate::linux::netlink::sockets::Socket;
use crate::linux::netns::NetNs;
use crate::linux::process;
use crate::linux::process::Stat;
use crate::linux::snapshot::Snapshot;

/// SSH servers, by the names of their processes.
const SERVERS: [&str; 3] = ["sshd", "sshd-session", "dropbear"];

/// A process gains no ancestors, so they are read only once. Their sockets are not, because a login may end.
static ANCESTRY: LazyLock<Ancestry> = LazyLock::new(|| {
    let ancestors: Vec<_> = process::ancestors_with_stat(ProcessId::own()).collect();
    let announced = ancestors.iter().filter_map(|(pid, _)| ssh_connection(*pid)).collect();
    let servers = ancestors.iter().filter(|(_, stat)| stat.as_ref().is_some_and(is_server));
    Ancestry { servers: servers.map(|(pid, _)| *pid).collect(), announced }
});

struct Ancestry {
    /// The SSH servers among the ancestors.
    servers: Vec<ProcessId>,
    /// The ends in their `SSH_CONNECTION`.
    announced: HashSet<(SocketAddr, SocketAddr)>,
}

/// Returns the TCP connections in the namespace through which this process is controlled remotely: those of the SSH servers
/// among its ancestors, and those in any ancestor's `SSH_CONNECTION`. The variable is needed because a terminal
/// multiplexer does not descend from the server, and is read from the ancestors because sudo removes it. In a
/// reattached multiplexer it names a closed connection, and then every connection of an SSH server in the namespace counts.
///
/// Fails if the namespace cannot be entered or the kernel does not list its sockets.
pub fn connections(snapshot: &Snapshot) -> Result<Vec<Socket>> {
    let Ancestry { servers, announced } = &*ANCESTRY;
    let mut inodes = server_sockets(servers.iter().copied());
    if inodes.is_empty() && announced.is_empty() {
        return Ok(Vec::new());
    }
    let mut connections = snapshot.connections()?.copied().collect::<Vec<_>>();
    let is_announced = |one: &Socket| announced.contains(&one.ends());
    if inodes.is_empty()
        && !connections.iter().any(is_announced)
        && !Snapshot::of(&NetNs::current()?).connections()?.any(is_announced)
    {
        inodes = server_sockets(snapshot.processes().pids().iter().copied());
    }
    connections.retain(|one| inodes.contains(&one.inode) || is_announced(one));
    Ok(connections)
}

/// The inodes of the sockets of those processes that are SSH servers.
fn server_sockets(pids: impl Iterator<Item = ProcessId>) -> HashSet<Inode> {
    pids.filter(|pid| Stat::of(*pid).as_ref().is_some_and(is_server)).flat_map(process::sockets).collect()
}

fn is_server(stat: &Stat) -> bool {
    SERVERS.contains(&stat.name.as_str())
}

/// Returns the local and remote address from the process's `SSH_CONNECTION`.
fn ssh_connection(pid: ProcessId) -> Option<(SocketAddr, SocketAddr)> {
    parse_ends(&process::variable(pid, "SSH_CONNECTION")?)
}

/// `CLIENT PORT SERVER PORT` (`sshd(8)`).
fn parse_ends(text: &str) -> Option<(SocketAddr, SocketAddr)> {
    let mut words = text.split(' ');
    let mut end = || Some(SocketAddr::new(words.next()?.parse().ok()?, words.next()?.parse().ok()?));
    let client = end()?;
    Some((end()?, client))
}

#[cfg(test)]
mod tests {
    use super::parse_ends;

    #[test]
    fn the_variable_has_the_client_first() {
        let both = |here: &str, there: &str| Some((here.parse().unwrap(), there.parse().unwrap()));
        assert_eq!(parse_ends("10.0.0.9 50000 10.0.0.1 22"), both("10.0.0.1:22", "10.0.0.9:50000"));
        assert_eq!(parse_ends("fd00::9 50000 fd00::1 22"), both("[fd00::1]:22", "[fd00::9]:50000"));
        assert_eq!(parse_ends("10.0.0.9 50000 10.0.0.1"), None);
    }
}
