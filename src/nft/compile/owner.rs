//! Recognizes the outgoing connections of a local process by the owner of their sockets.

use super::super::element::Element;
use super::statements::{accept, goto, is_tcp};
use super::tags::{self, has_tag, tag};
use super::verdict_chains::TO_PEER;
use super::{Compiler, Ip, Key, Order, Rule, Set, Stmt, Way, rule};
use crate::fault::{NetnsFacts, Proto, SocketOwner};

/// The sets that hold the endpoints of [`SocketOwner::SharedUsers`], as address, protocol and port.
pub const ENDPOINT_SETS: [&str; 2] = ["endpoints4", "endpoints6"];
/// The set that holds the tags of the sockets that a moved process already had.
const OLDER_SOCKETS: &str = "older_sockets";
/// The set that holds the ports and marks of the UDP sockets among them.
const OLDER_UDP_PORTS: &str = "older_udp_ports";

impl Compiler<'_> {
    /// Tags the packets of the processes' outgoing connections. The owner of a socket is known in the output hook, but
    /// no longer when a packet comes back in on the loopback device.
    pub(super) fn tag_opened(&self) -> Vec<Rule> {
        let Some(owner) = &self.facts.processes else { return Vec::new() };
        let mut rules = Vec::new();
        for ip in Ip::BOTH {
            let Some(mut rest) = self.is_outgoing_connection(Way::From, ip) else { continue };
            if let SocketOwner::SharedUsers(..) = owner {
                let Some(endpoints) = self.set(ip.name(ENDPOINT_SETS)) else { continue };
                rest.push(Stmt::In(endpoints.key.clone(), endpoints.name));
            }
            rest.push(tag(tags::opened_by(owner.key())));
            for is_owner in self.matches_sender(owner) {
                rules.push(rule(self.proto().into_iter().chain([is_owner]).chain(rest.clone())));
            }
            for is_accepted in self.matches_wildcard_listeners(owner, ip) {
                rules.push(rule([is_tcp(), is_accepted].into_iter().chain(rest.clone())));
            }
        }

        if !rules.is_empty() {
            rules.splice(0..0, [tags::FORGED_TAG, tags::DOOMED].map(|kept| rule([has_tag(kept), accept()])));
        }
        rules
    }

    /// Matches the tagged packets. `None` if the rules cannot identify the processes.
    pub(super) fn opened(&self) -> Option<Stmt> {
        self.facts.processes.as_ref().map(|owner| has_tag(tags::opened_by(owner.key())))
    }

    /// Handles what arrives on the processes' outgoing connections. A process fault needs only the other direction,
    /// because the kernel of a hung process still receives, and a dead one has no connections.
    pub(super) fn received_on_opened(&self) -> Vec<Rule> {
        let Some(owner) = self.facts.processes.as_ref() else { return Vec::new() };
        if self.fault.kind.needs_port() {
            return Vec::new();
        }
        let mut rules = Vec::new();
        for ip in Ip::BOTH {
            let Some(mut rest) = self.is_outgoing_connection(Way::To, ip) else { continue };
            // An earlier hook has matched these, and a loss must not apply twice.
            rest.extend(self.is_not_on_opened_connection(Way::To, ip));
            for cgroup in owner.cgroups() {
                let conditions = self.proto().into_iter().chain([Stmt::Opened(cgroup.clone())]).chain(rest.clone());
                rules.push(rule(conditions.chain([goto(TO_PEER)])));
            }
        }
        rules
    }

    /// The conditions for a connection that is not at a served port. `None` if the fault excludes this IP version.
    fn is_outgoing_connection(&self, way: Way, ip: Ip) -> Option<Vec<Stmt>> {
        // A process that listens only on IPv4 can still connect over IPv6.
        let mut conditions = vec![self.is_not_served(way, ip).unwrap_or_else(|| super::statements::is_ip(ip))];
        let other = if way == Way::To { ip.saddr() } else { ip.daddr() };
        conditions.extend(self.scope(ip, other)?);
        Some(conditions)
    }

    /// The alternative conditions that match a packet from one of the owner's sockets.
    fn matches_sender(&self, owner: &SocketOwner) -> Vec<Stmt> {
        let mut alternatives: Vec<_> = owner.cgroups().iter().cloned().map(Stmt::Opened).collect();
        for set in [OLDER_SOCKETS, OLDER_UDP_PORTS].iter().filter_map(|name| self.set(name)) {
            alternatives.push(Stmt::In(set.key.clone(), set.name));
        }
        if let SocketOwner::Users(ids) | SocketOwner::SharedUsers(ids, _) = owner {
            alternatives.extend(ids.iter().map(|id| Stmt::Is(Key::SocketUid, Order::Eq, id.to_ne_bytes().to_vec())));
        }
        alternatives
    }

    /// The alternative conditions for the source port of a TCP connection that the owner has accepted at any address.
    fn matches_wildcard_listeners(&self, owner: &SocketOwner, ip: Ip) -> Vec<Stmt> {
        let SocketOwner::Moved { wildcards, .. } = owner else { return Vec::new() };
        if self.fault.proto == Proto::Udp {
            return Vec::new();
        }
        let of_version = wildcards.iter().filter(|at| at.is_ipv4() == (ip == Ip::V4));
        of_version.map(|at| Stmt::Is(Key::Sport, Order::Eq, at.port().to_be_bytes().to_vec())).collect()
    }
}

/// The sets that identify the sockets of the peers' processes. Empty ones are left out.
pub(super) fn sets(facts: &NetnsFacts) -> Vec<Set> {
    match &facts.processes {
        Some(SocketOwner::Moved { program, .. }) => tags::of_older_sockets(OLDER_SOCKETS, OLDER_UDP_PORTS, program),
        Some(SocketOwner::SharedUsers(_, endpoints)) => {
            let mut sets = Vec::new();
            for ip in Ip::BOTH {
                let mut elements = Vec::new();
                for endpoint in endpoints {
                    let (version, address) = Ip::encode(endpoint.ip());
                    if version == ip {
                        elements.push(Element::one(&[&address, Proto::Tcp.numbers(), &endpoint.port().to_be_bytes()]));
                    }
                }
                sets.extend(Set::fixed(ip.name(ENDPOINT_SETS), vec![ip.daddr(), Key::L4proto, Key::Dport], elements));
            }
            sets
        }
        Some(SocketOwner::Cgroup(_) | SocketOwner::Users(_)) | None => Vec::new(),
    }
}
