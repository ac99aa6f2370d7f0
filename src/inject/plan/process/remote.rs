//! Decides which connections to block for a process that is visible in another namespace. Its packets arrive without
//! their socket, so rules can match only addresses and ports.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::traffic::Traffic;
use crate::fault::{Note, Ports, short_list};
use crate::linux::netlink::sockets::{Ends, Socket};

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Decision {
    /// No program on the process's host can connect to these ports.
    pub(super) blocked: BTreeSet<u16>,
    /// The process's outgoing connections to other ports.
    pub(super) opened_connections: BTreeSet<Ends>,
    /// Ports that the process uses, and that are not blocked.
    reachable: BTreeSet<u16>,
    /// Whether the fault affects an outgoing connection of the process.
    ends_connections: bool,
}

/// `traffic` must be limited to what the rules can see. `same_port_servers` are the servers that listen on a named port
/// of the peer, and `earlier` are the ports that an earlier fault blocks.
pub(super) fn decide(traffic: &Traffic, same_port_servers: &BTreeSet<SocketAddr>, earlier: BTreeSet<u16>) -> Decision {
    let mut ports = earlier;
    ports.extend(traffic.opened.iter().map(|socket| socket.remote.port()));
    // A client that listens on the same port is probably a cluster member, which the process would connect back to.
    let callbacks = traffic.accepted.iter().map(|socket| SocketAddr::new(socket.remote.ip(), socket.local.port()));
    ports.extend(callbacks.filter(|callback| same_port_servers.contains(callback)).map(|callback| callback.port()));
    let blocked = &ports - &traffic.others.iter().map(|socket| socket.remote.port()).collect();
    let opened_connections = opened_connections(traffic, |port| blocked.contains(&port));
    Decision { reachable: &ports - &blocked, blocked, opened_connections, ends_connections: !traffic.opened.is_empty() }
}

/// Adds only the established connections that the `--connects-to` ports miss.
pub(super) fn without_guess(traffic: &Traffic, explicit: &[Ports]) -> Decision {
    let opened_connections = opened_connections(traffic, |port| explicit.iter().any(|ports| ports.contains(port)));
    Decision { opened_connections, ends_connections: !traffic.opened.is_empty(), ..Decision::default() }
}

fn opened_connections(traffic: &Traffic, is_blocked: impl Fn(u16) -> bool) -> BTreeSet<Ends> {
    traffic.opened.iter().filter(|socket| !is_blocked(socket.remote.port())).map(Socket::ends).collect()
}

impl Decision {
    /// Reports that the fault can affect other programs.
    pub(super) fn bystander_note(&self, peer: &str) -> Option<Note> {
        if self.blocked.is_empty() {
            return None;
        }
        let ports = short_list(&self.blocked);
        Some(Note::caveat(format!(
            "outgoing connections to port {ports} are also affected for other programs on the host of {peer}; use \
             --connects-to to choose other ports"
        )))
    }

    /// Reports what the process can still do. `unnamed` are its listening ports that the fault does not cover.
    pub(super) fn gap_notes(&self, peer: &str, unnamed: &BTreeSet<u16>) -> Vec<Note> {
        let mut notes = Vec::new();
        if !self.reachable.is_empty() {
            // The option replaces the ports that were detected.
            let ports = short_list(&self.reachable);
            let all = short_list(self.reachable.union(&self.blocked));
            notes.push(Note::gap(format!(
                "the process at {peer} can still connect out to port {ports}; add --connects-to {all} to block that"
            )));
        }
        if self.ends_connections && !unnamed.is_empty() {
            let ports = short_list(unnamed);
            notes.push(Note::gap(format!(
                "{peer} still accepts traffic on port {ports}; name every port to block it completely"
            )));
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::super::traffic::sockets;
    use super::*;

    fn own_ends(decision: &Decision) -> String {
        short_list(decision.opened_connections.iter().map(|(own, _)| own).collect::<Vec<_>>())
    }

    /// Decides with a server on 10.0.0.2:2379. Returns the blocked ports, the own ends and the reachable ports.
    fn decided(opened: &str, accepted: &str, others: &str) -> [String; 3] {
        let traffic = Traffic { opened: sockets(opened), accepted: sockets(accepted), others: sockets(others) };
        let decision = decide(&traffic, &["10.0.0.2:2379".parse().unwrap()].into(), BTreeSet::new());
        [short_list(&decision.blocked), own_ends(&decision), short_list(&decision.reachable)]
    }

    #[test]
    fn the_ports_in_use_replace_the_guess() {
        assert_eq!(decided("10.0.0.1:40000>10.0.0.2:5432", "", ""), ["5432", "", ""]);
        assert_eq!(decided("", "10.0.0.1:2379>10.0.0.3:40000", ""), ["", "", ""]);
    }

    #[test]
    fn a_port_that_another_program_uses_stays_open() {
        let opened = "10.0.0.1:40000>10.0.0.2:5432";
        assert_eq!(decided(opened, "", "10.0.0.1:40001>10.0.0.3:5432"), ["", "10.0.0.1:40000", "5432"]);
        assert_eq!(decided(opened, "", "10.0.0.1:40000>10.0.0.3:5432"), ["", "10.0.0.1:40000", "5432"]);
    }

    #[test]
    fn the_process_cannot_connect_back_to_a_cluster_member() {
        assert_eq!(decided("", "10.0.0.1:2379>10.0.0.2:40000", ""), ["2379", "", ""]);
    }

    #[test]
    fn explicit_ports_leave_only_established_connections_to_detect() {
        let opened = sockets("10.0.0.1:40000>10.0.0.2:5432 10.0.0.1:40001>10.0.0.2:80");
        let decision = without_guess(&Traffic { opened, ..Traffic::default() }, &[Ports { first: 80, last: 80 }]);
        assert_eq!([short_list(&decision.blocked), own_ends(&decision)], ["", "10.0.0.1:40000"]);
    }
}
