//! Checks one member from a namespace of this host.

use std::net::{Ipv4Addr, SocketAddr};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use serde::{Deserialize, Serialize};

use super::command;
use super::udp::udp_only_ports;
use super::vitals::listeners;
use crate::cluster::check::{Answer, Check, Endpoint, Evidence, Live, QueryError, Question, Quorum, first_to_accept};
use crate::cluster::node::{Node, NodeLocation};
use crate::cluster::ports::PortFinder;
use crate::cluster::view::{PeerReachability, View};
use crate::error::Usage;
use crate::fault::partition::shares::{NodeFacts, is_routable};
use crate::inject::node_facts;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::linux::thread::{at_once, start_in};

/// The `health` request of the remote protocol.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename = "health")]
pub(crate) struct HealthQuery {
    /// The name of the member to check.
    pub(super) itself: String,
    pub(super) members: Vec<Node>,
    pub(super) timeout: Duration,
    pub(super) evidence: Evidence,
}

/// The remote side of a health check: the view of the member that lives in `ns`.
pub(crate) fn answer_query(ns: &NetNs, query: &HealthQuery) -> Result<View> {
    if query.members.iter().any(|member| member.check_command().is_some()) {
        bail!(Usage("check commands are not allowed in a session".into()));
    }
    let node = query.members.iter().find(|member| member.name == query.itself).context("unknown member")?;
    let facts = node_facts(&node.name, ns)?;
    let mut finder = PortFinder::default();
    let mut found = node.clone();
    let neighbours = query.members.iter().filter(|other| other.name != node.name && has_address_in(other, &facts));
    finder.update(node, ns, &neighbours.collect::<Vec<_>>());
    finder.apply(&mut found);
    let mut view = own_view(&found, ns, &facts, &query.members, query.timeout, query.evidence)?;
    // If this member has another peer port than expected, so may the others.
    view.able.take_if(|able| {
        !able.is_enough() && (found.peer_port != node.peer_port || found.port_evidence.uncertain_port.is_some())
    });
    Ok(view)
}

/// Checks a member from its own namespace.
pub(super) fn own_view(
    node: &Node,
    ns: &NetNs,
    facts: &NodeFacts,
    members: &[Node],
    timeout: Duration,
    evidence: Evidence,
) -> Result<View> {
    let others: Vec<_> = members.iter().filter(|other| other.name != node.name).collect();
    let mut node = node.clone();
    if node.addresses.is_empty() {
        node.addresses = facts.detected().into_iter().chain([Ipv4Addr::LOCALHOST.into()]).collect();
    }
    let owns_loopback = has_address_in(&node, facts) && !others.iter().any(|other| has_address_in(other, facts));
    let query =
        MemberQuery { node: &node, server_ns: Some(ns), timeout, evidence, vantage: Vantage::Own { owns_loopback } };
    let (answer, able) = both(|| query.run_in(ns), || ns.run(|| reach(&others, timeout))?)?;

    let is_down = matches!(answer.live, Live::No(_));
    let mut answer = distrust_old_addresses(answer, &node, facts);
    let snapshot = Snapshot::of(ns);
    answer.listeners = listeners(&node, owns_loopback, &snapshot);
    match udp_only_ports(&node, &others, &snapshot) {
        Ok(ports) => answer.udp_ports = ports,
        Err(error) => log::debug!("cannot list the UDP ports of node {}: {error:#}", node.name),
    }
    let able = able.map(|able| PeerReachability { serves: !is_down, needs: members.len() / 2 + 1, ..able });
    Ok(View { node: node.name, from: None, answer, able })
}

fn has_address_in(node: &Node, facts: &NodeFacts) -> bool {
    node.addresses.iter().any(|address| !is_routable(address) || facts.has_address(address))
}

/// A container that does not respond at its declared addresses may have restarted with others.
pub(super) fn distrust_old_addresses(answer: Answer, node: &Node, facts: &NodeFacts) -> Answer {
    let is_container = matches!(&node.location, Some(NodeLocation::Local(selector)) if selector.is_container());
    let has_moved = is_container && !has_address_in(node, facts) && !facts.detected().is_empty();
    if has_moved && matches!(answer.live, Live::No(_)) {
        return Answer::unknown(
            "the node's addresses do not match its container; remove `addresses` to detect them automatically".into(),
        );
    }
    answer
}

/// Checks a member from the namespace of an observer.
pub(super) fn observe(
    node: &Node,
    from: &NetNs,
    server_ns: Option<&NetNs>,
    timeout: Duration,
    evidence: Evidence,
) -> Result<Answer> {
    MemberQuery { node, server_ns, timeout, evidence, vantage: Vantage::Observer }.run_in(from)
}

/// Connects to the peer ports of the other members. Returns `None` if one of them has none.
fn reach(others: &[&Node], timeout: Duration) -> Result<Option<PeerReachability>> {
    if others.iter().any(|other| other.peer_port.is_none()) {
        return Ok(None);
    }
    let results =
        at_once(others.iter().map(|other| || Ok(first_to_accept(&other.peer_addresses(), timeout))).collect());
    let mut able = PeerReachability::default();
    for (other, result) in others.iter().zip(results) {
        match result? {
            Ok(_) => able.reaches.push(other.name.clone()),
            Err(error @ QueryError::Local(_)) => bail!(error),
            Err(error) => able.misses.push((other.name.clone(), error.to_string())),
        }
    }
    Ok(Some(able))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Vantage {
    /// `owns_loopback`: no other member is in the namespace, so a server on loopback can only be this one.
    Own {
        owns_loopback: bool,
    },
    Observer,
}

struct MemberQuery<'a> {
    node: &'a Node,
    server_ns: Option<&'a NetNs>,
    timeout: Duration,
    evidence: Evidence,
    vantage: Vantage,
}

impl MemberQuery<'_> {
    fn run_in(&self, ns: &NetNs) -> Result<Answer> {
        let check = self.node.check.as_ref().context("the node has no health check")?;
        let evidence = check.evidence(self.evidence);
        let over_network = || Ok(Answer { evidence, ..ns.run(|| self.query_ports(check))?? });
        if let Some(text) = self.node.check_command() {
            let (answer, quorum) = both(over_network, || {
                ns.run_with_etc(|| command::quorum(self.node, text, self.timeout, self.evidence))
            })?;
            return Ok(Answer { quorum, ..answer });
        }
        let mut answer = over_network()?;
        if let (Err(reason), Quorum::No(_)) = (self.node.require(Question::Quorum), &answer.quorum) {
            answer.quorum = Quorum::Unknown(reason);
        }
        Ok(answer)
    }

    fn query_ports(&self, check: &Check) -> Result<Answer> {
        let listing = self.node.listing.as_ref();
        if let Some(error) =
            listing.and_then(|listing| listing.error.clone()).or_else(|| self.node.port_evidence.uncertain_port.clone())
        {
            return Ok(Answer::unknown(error));
        }
        let Some(port) = self.node.client_port else {
            let reason = match listing {
                Some(_) => "the member has not published a client URL yet",
                None => "the node has no client-port",
            };
            return Ok(Answer::unknown(reason.into()));
        };
        let query_peer_port = || {
            let address = first_to_accept(&self.node.peer_addresses(), self.timeout).ok();
            Ok((
                address.is_some(),
                address.is_some_and(|address| check.driver().responds_to_peers(&self.endpoint(address))),
            ))
        };
        let (mut result, (peer_port_is_open, responds_to_peers)) =
            both(|| Ok(self.query_client_port(check, &self.node.client_addresses())), query_peer_port)?;

        // If only the client port refuses, the server probably listens for clients elsewhere. For an observer the
        // refusal is the answer, since a client there gets the same.
        let may_listen_elsewhere = peer_port_is_open
            && (self.vantage != Vantage::Observer || listing.is_some_and(|listing| listing.is_guessed));
        let owns_loopback = may_listen_elsewhere && self.vantage == (Vantage::Own { owns_loopback: true });
        let mut loopback = self.node.port_evidence.client_loopback.filter(|_| self.vantage != Vantage::Observer);
        if loopback.is_none() && owns_loopback {
            loopback = Some(Ipv4Addr::LOCALHOST.into());
        }
        if let Some(loopback) = loopback
            && result == Err(QueryError::Refused)
        {
            result = self.query_client_port(check, &[(loopback, port).into()]);
        }
        let mut answer = match result {
            Ok(answer) => return Ok(self.verify_identity(answer)),
            Err(error @ QueryError::Local(_)) => bail!(error),
            Err(QueryError::Refused) if may_listen_elsewhere => Answer::unknown(format!(
                "client port {port} refused the connection, but the peer port is open; check the listen address"
            )),
            Err(error) => Answer::from_error(&error),
        };
        if responds_to_peers && answer.live != Live::Yes {
            answer.live = Live::PeerPort;
        }
        Ok(answer)
    }

    fn query_client_port(&self, check: &Check, addresses: &[SocketAddr]) -> Result<Answer, QueryError> {
        let attempt = || check.driver().query(&self.endpoint(first_to_accept(addresses, self.timeout)?));
        match attempt() {
            // The process may have been exiting. Then the second attempt is refused.
            Err(QueryError::Closed(_)) => attempt(),
            result => result,
        }
    }

    fn verify_identity(&self, answer: Answer) -> Answer {
        let Some(listing) = &self.node.listing else { return answer };
        match (&answer.id, &answer.cluster_id) {
            (Some(id), _) if listing.id != *id => {
                Answer::unknown(format!("a different member ({id}) responded at this member's client URL"))
            }
            (_, Some(id)) if listing.cluster_id.as_ref().is_some_and(|listed| listed != id) => {
                Answer::unknown(format!("the member belongs to a different cluster ({id})"))
            }
            _ => answer,
        }
    }

    fn endpoint(&self, address: SocketAddr) -> Endpoint<'_> {
        let Self { node, server_ns, timeout, evidence, .. } = *self;
        Endpoint { name: &node.name, address, access: &node.access, timeout, server_ns, evidence }
    }
}

/// Runs two tasks concurrently, both in the namespace of the calling thread.
fn both<A, B: Send>(first: impl FnOnce() -> Result<A>, second: impl FnOnce() -> Result<B> + Send) -> Result<(A, B)> {
    thread::scope(|scope| {
        let second = start_in(scope, second)?;
        Ok((first()?, second.join().map_err(|_| anyhow!("a thread panicked"))??))
    })
}
