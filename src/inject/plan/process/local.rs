//! Decides which endpoints to block for a local process that shares its cgroup and its user with other programs,
//! and that playdead cannot move.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::traffic::{Traffic, is_internal};
use crate::fault::{Note, ResolvedPeer, short_list, without_zone};
use crate::linux::netlink::sockets::Socket;

const OWN_CGROUP: &str = "run it in its own cgroup (a service, a container or `systemd-run --scope`); -v shows why \
     playdead could not move it to one";

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Decision {
    /// No program of the process's user can connect to these.
    pub(super) blocked: BTreeSet<SocketAddr>,
    /// The process connects to these, but blocking them would cut off other programs.
    reachable: BTreeSet<SocketAddr>,
    /// Ports of the process with remote clients. If those are cluster members, the process can connect back to them.
    client_facing: BTreeSet<u16>,
}

/// `traffic.others` must be limited to the process's user. A connection to one of the `client_ports` is no evidence of
/// a cluster. `earlier` are the endpoints that an earlier fault blocks.
pub(super) fn decide(traffic: &Traffic, client_ports: &[ResolvedPeer], earlier: BTreeSet<SocketAddr>) -> Decision {
    let mut decision = without_guess(traffic);
    let mut endpoints = earlier;
    endpoints.extend(traffic.opened.iter().filter(|socket| !is_internal(socket)).map(remote));
    // Some clusters, such as Erlang's, have one connection per pair of members, which either member can open.
    let dialled: BTreeSet<_> = endpoints.iter().map(SocketAddr::port).collect();
    let is_for_clients = |port| client_ports.iter().any(|peer| peer.ports.is_some_and(|ports| ports.contains(port)));
    for socket in traffic.accepted.iter().filter(|socket| !is_internal(socket)) {
        let port = socket.local.port();
        if dialled.contains(&port) || !is_for_clients(port) {
            endpoints.insert(SocketAddr::new(socket.remote.ip(), port));
        } else {
            decision.client_facing.insert(port);
        }
    }
    let in_use: BTreeSet<_> = traffic.others.iter().map(remote).collect();
    decision.reachable.extend(endpoints.intersection(&in_use));
    decision.blocked = &endpoints - &in_use;
    decision
}

/// Blocks nothing. Local services are never blocked, because the test itself is likely to use them as the same user.
pub(super) fn without_guess(traffic: &Traffic) -> Decision {
    let reachable = traffic.opened.iter().filter(|socket| is_internal(socket)).map(remote).collect();
    Decision { reachable, ..Decision::default() }
}

fn remote(socket: &Socket) -> SocketAddr {
    without_zone(socket.remote)
}

impl Decision {
    pub(super) fn notes(&self) -> Vec<Note> {
        let Self { blocked, reachable, client_facing } = self;
        let mut notes = Vec::new();
        if !blocked.is_empty() {
            notes.push(Note::bystander(format!(
                "connections to {} are also affected for other programs of the process's user; to avoid that, \
                 {OWN_CGROUP}",
                short_list(blocked)
            )));
        }
        if !reachable.is_empty() {
            notes.push(Note::gap(format!(
                "the process can still reconnect to {}; to block that, {OWN_CGROUP}",
                short_list(reachable)
            )));
        }
        // A process with known endpoints has already shown which ports its cluster uses.
        if !client_facing.is_empty() && blocked.is_empty() {
            let ports = short_list(client_facing);
            notes.push(Note::gap(format!(
                "the process can still open connections; if its clients are cluster members, add --connects-to {ports}"
            )));
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::super::traffic::sockets;
    use super::*;
    use crate::inject::netns::processes::target;

    /// Decides for the peer 10.0.0.1:2379. Returns the blocked and reachable endpoints and the client-facing ports.
    fn decided(opened: &str, accepted: &str, others: &str) -> [String; 3] {
        let traffic = Traffic { opened: sockets(opened), accepted: sockets(accepted), others: sockets(others) };
        let decision = decide(&traffic, &[target([10, 0, 0, 1].into(), 2379, "db")], BTreeSet::new());
        [short_list(decision.blocked), short_list(decision.reachable), short_list(decision.client_facing)]
    }

    #[test]
    fn nothing_is_blocked_without_evidence() {
        assert_eq!(decided("", "", "10.0.0.1:40000>10.0.0.2:2379"), ["", "", ""]);
        assert_eq!(decided("", "127.0.0.1:2379>127.0.0.1:40000", ""), ["", "", ""]);
        assert_eq!(decided("", "10.0.0.1:2379>10.0.0.2:40000", ""), ["", "", "2379"]);
        assert_eq!(Decision::default().notes(), []);
    }

    #[test]
    fn endpoints_are_blocked_unless_they_are_local_or_in_use() {
        let opened = "10.0.0.1:40000>10.0.0.2:5432 10.0.0.1:40001>10.0.0.3:5432 127.0.0.1:40002>127.0.0.1:6379";
        let decision = decided(opened, "", "10.0.0.1:40003>10.0.0.3:5432");
        assert_eq!(decision, ["10.0.0.2:5432", "10.0.0.3:5432,127.0.0.1:6379", ""]);
    }

    #[test]
    fn the_process_cannot_connect_back_to_a_cluster_member() {
        assert_eq!(decided("", "10.0.0.1:2380>10.0.0.2:40000", ""), ["10.0.0.2:2380", "", ""]);
        let decision = decided("10.0.0.1:40000>10.0.0.3:2379", "10.0.0.1:2379>10.0.0.2:40000", "");
        assert_eq!(decision, ["10.0.0.2:2379,10.0.0.3:2379", "", ""]);
    }

    #[test]
    fn endpoints_of_an_earlier_fault_stay_blocked() {
        let earlier = BTreeSet::from(["10.0.0.2:2380".parse().unwrap()]);
        assert_eq!(decide(&Traffic::default(), &[], earlier.clone()).blocked, earlier);
    }
}
