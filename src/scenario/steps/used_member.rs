//! Finds the member that a background command uses, from the command's TCP connections.
//!
//! A wrong member would let a broken client pass, so every unclear case is an error. Many clients connect to all members
//! and use only one, which is then the one that sends them data.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::POLL_INTERVAL;
use crate::cluster::{Node, ResolvedNode};
use crate::fault::joined;
use crate::id::{Inode, ProcessId};
use crate::linux::netns::NetNs;
use crate::linux::process::table::ProcessTable;
use crate::linux::snapshot::Snapshot;
use crate::scenario::state::Runner;

/// Maximum time to wait for the command's first connection to a member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a client that has just started to finish its handshakes with the other members.
const SETTLE_TIME: Duration = Duration::from_millis(500);
const MEASURE_TIME: Duration = Duration::from_secs(3);
/// Fewer bytes do not count as traffic, because a keepalive on an idle connection can account for them.
const MIN_TRAFFIC_BYTES: u64 = 100;
const RECONNECT_HINT: &str = "if it connects for each request, use `pick.of`";

/// An established connection from the command to a member's client port.
struct Connection {
    member: String,
    received: u64,
}

/// The connections at one time, by the inode of their socket.
type Connections = BTreeMap<Inode, Connection>;

/// What the command has received from one member between two readings.
#[derive(Default)]
struct Traffic {
    bytes: u64,
    /// Whether a connection is in both readings. Short connections are seen only by chance.
    has_lasted: bool,
}

impl Runner<'_> {
    /// `session` is that of the background command called `name`.
    pub(super) fn used_member(&self, name: &str, session: ProcessId) -> Result<String> {
        let members = self.context.cluster.resolve(Node::is_member)?;
        let start = Instant::now();
        while read_connections(session, &members)?.is_empty() {
            ensure!(
                start.elapsed() < CONNECT_TIMEOUT,
                "the command has not connected to a member's client port within {} s; `pick.used-by` cannot follow a \
                 proxy, published port, Service or container, so connect to the members directly, or use `pick.of`",
                CONNECT_TIMEOUT.as_secs()
            );
            ensure!(self.sleep(POLL_INTERVAL)?, "interrupted");
        }
        ensure!(self.sleep(SETTLE_TIME)?, "interrupted");

        let before = read_connections(session, &members)?;
        ensure!(self.sleep(MEASURE_TIME)?, "interrupted");
        let after = read_connections(session, &members)?;

        let traffic = traffic_by_member(&before, &after);
        let member = choose(&traffic)?;
        self.record.note(format!("{name:?} uses {member} ({})", describe(&traffic)));
        Ok(member.to_owned())
    }
}

fn read_connections(session: ProcessId, members: &[ResolvedNode]) -> Result<Connections> {
    let table = ProcessTable::default();
    let pids = table.of_sessions(&[session]);
    ensure!(!pids.is_empty(), "the command has exited");
    let inodes = table.sockets_of(&pids);

    let mut connections = Connections::new();
    let mut seen = HashSet::new();
    for pid in pids {
        // The process may have exited.
        let Ok(ns) = NetNs::of_pid(pid) else { continue };
        let namespace = ns.global_id()?;
        if !seen.insert(namespace.clone()) {
            continue;
        }
        for socket in Snapshot::of(&ns).writable_tcp()? {
            if socket.is_established()
                && inodes.contains(&socket.inode)
                && let Some(member) = member_at(socket.remote, &namespace, members)?
            {
                connections.insert(socket.inode, Connection { member, received: socket.received });
            }
        }
    }
    Ok(connections)
}

/// The member that a client in `namespace` reaches at `remote`.
fn member_at(remote: SocketAddr, namespace: &str, members: &[ResolvedNode]) -> Result<Option<String>> {
    let mut candidates = Vec::new();
    for member in members {
        if member.node.client_port == Some(remote.port()) && has_address(member, remote.ip(), namespace) {
            candidates.push(&member.node);
        }
    }
    // Members that share a namespace and a port differ in their own addresses.
    if candidates.iter().any(|node| node.addresses.contains(&remote.ip())) {
        candidates.retain(|node| node.addresses.contains(&remote.ip()));
    }
    match candidates[..] {
        [] => Ok(None),
        [only] => Ok(Some(only.name.clone())),
        [first, second, ..] => {
            bail!("{remote} may be {} or {}; set `addresses` in the nodes file", first.name, second.name)
        }
    }
}

fn has_address(member: &ResolvedNode, ip: IpAddr, client_namespace: &str) -> bool {
    if ip.is_loopback()
        && let Some(namespace) = &member.facts.namespace
    {
        return namespace == client_namespace;
    }
    member.node.addresses.contains(&ip) || member.facts.devices.iter().any(|device| device.contains(&ip))
}

/// Lists the members that are still connected in `after`.
fn traffic_by_member<'a>(before: &Connections, after: &'a Connections) -> BTreeMap<&'a str, Traffic> {
    let mut members = BTreeMap::<_, Traffic>::new();
    for (inode, connection) in after {
        let earlier = before.get(inode);
        let traffic = members.entry(connection.member.as_str()).or_default();
        traffic.bytes += connection.received.saturating_sub(earlier.map_or(0, |earlier| earlier.received));
        traffic.has_lasted |= earlier.is_some();
    }
    members
}

fn choose<'a>(traffic: &BTreeMap<&'a str, Traffic>) -> Result<&'a str> {
    let mut ranking: Vec<_> = traffic.iter().collect();
    ranking.sort_by_key(|(_, traffic)| Reverse(traffic.bytes));
    let Some(&(&member, most)) = ranking.first() else {
        bail!("the command did not stay connected to any member for {} s; {RECONNECT_HINT}", MEASURE_TIME.as_secs());
    };

    if let Some((_, second)) = ranking.get(1) {
        ensure!(
            most.bytes >= MIN_TRAFFIC_BYTES && most.bytes > second.bytes,
            "cannot tell which member the command uses ({}); keep its connection busy, e.g. write to the key that it watches",
            describe(traffic)
        );
    }
    ensure!(
        most.has_lasted,
        "the command did not stay connected to {member} for {} s; {RECONNECT_HINT}",
        MEASURE_TIME.as_secs()
    );
    Ok(member)
}

fn describe(traffic: &BTreeMap<&str, Traffic>) -> String {
    let counts = joined(traffic.iter().map(|(member, traffic)| format!("{} from {member}", traffic.bytes)), ", ");
    format!("bytes received in {} s: {counts}", MEASURE_TIME.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Presence;
    use crate::fault::partition::shares::NodeFacts;

    fn reading(sockets: &[(u32, &str, u64)]) -> Connections {
        let mut connections = Connections::new();
        for &(inode, member, received) in sockets {
            connections.insert(Inode(inode), Connection { member: member.to_owned(), received });
        }
        connections
    }

    /// Before, the command had received 9,000 bytes from `a` and none from `b`.
    fn chosen(after: &[(u32, &str, u64)]) -> Result<String, String> {
        let before = reading(&[(1, "a", 9000), (2, "b", 0)]);
        let after = reading(after);
        choose(&traffic_by_member(&before, &after)).map(str::to_owned).map_err(|error| error.to_string())
    }

    #[test]
    fn the_member_with_the_most_new_bytes_or_the_only_one_is_chosen() {
        assert_eq!(chosen(&[(1, "a", 9200), (2, "b", 700)]).unwrap(), "b");
        assert_eq!(chosen(&[(1, "a", 9500), (2, "b", 700), (3, "a", 500)]).unwrap(), "a");
        assert_eq!(chosen(&[(2, "b", 0)]).unwrap(), "b");
    }

    #[test]
    fn idle_equal_and_short_connections_are_errors() {
        assert!(chosen(&[(1, "a", 9000), (2, "b", 0)]).unwrap_err().contains("0 from a, 0 from b"));
        assert!(chosen(&[(1, "a", 9000), (2, "b", 39)]).unwrap_err().starts_with("cannot tell"));
        assert!(chosen(&[(1, "a", 9700), (2, "b", 700)]).unwrap_err().starts_with("cannot tell"));
        assert!(chosen(&[(1, "a", 9200), (3, "c", 700)]).unwrap_err().contains("did not stay connected to c"));
        assert!(chosen(&[]).unwrap_err().contains("did not stay connected to any member"));
    }

    fn member(name: &str, address: &str, port: u16) -> ResolvedNode {
        let addresses = vec![address.parse().unwrap()];
        let node = Node { name: name.into(), addresses, client_port: Some(port), ..Node::default() };
        let devices = vec![vec!["fd00::1".parse().unwrap()]];
        let facts = NodeFacts { namespace: Some("host".into()), devices, ..NodeFacts::default() };
        ResolvedNode { node, facts, state: Presence::Elsewhere }
    }

    #[test]
    fn members_in_one_namespace_differ_by_port_or_address() {
        let members = [member("a", "127.0.0.1", 1), member("b", "127.0.0.2", 1), member("c", "127.0.0.1", 2)];
        let find = |remote: &str, namespace| member_at(remote.parse().unwrap(), namespace, &members);
        assert_eq!(find("127.0.0.2:1", "host").unwrap().unwrap(), "b");
        assert_eq!(find("[::1]:2", "host").unwrap().unwrap(), "c");
        assert_eq!(find("[fd00::1]:2", "other").unwrap().unwrap(), "c");
        assert_eq!(find("127.0.0.1:2", "other").unwrap(), None);
        assert_eq!(find("127.0.0.1:3", "host").unwrap(), None);
        assert!(find("[fd00::1]:1", "other").is_err());
    }
}
