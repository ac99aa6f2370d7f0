//! Recognizes the outgoing connections of a local process by the owner of their sockets.

use std::net::SocketAddr;

use super::super::element::Element;
use super::statements::{is_mark, mark};
use super::{Compiler, Ip, Key, Order, Rule, Set, Stmt, rule, sets};
use crate::fault::{NetnsFacts, Proto, SocketOwner};

/// Marks packets from sockets that a peer's process opened ("open").
pub(super) const OPENED_MARK: u32 = 0x6f70_656e;
/// The sets that hold the endpoints of [`SocketOwner::SharedUsers`], as address, protocol and port.
pub const ENDPOINT_SETS: [&str; 2] = ["endpoints4", "endpoints6"];

impl Compiler<'_> {
    /// Marks the packets of the processes' outgoing connections. The owner of a socket is known in the output hook, but
    /// no longer when a packet comes back in on the loopback device.
    pub(super) fn mark_opened(&self) -> Vec<Rule> {
        Ip::BOTH.into_iter().filter_map(|ip| self.mark_opened_of(ip)).flatten().collect()
    }

    fn mark_opened_of(&self, ip: Ip) -> Option<Vec<Rule>> {
        let is_user = |id: &u32| Stmt::Is(Key::SocketUid, Order::Eq, id.to_ne_bytes().to_vec());
        let (owners, endpoints) = match self.facts.processes.as_ref()? {
            SocketOwner::Cgroup(group) => (vec![Stmt::Opened(group.clone())], None),
            SocketOwner::Users(ids) => (ids.iter().map(is_user).collect(), None),
            SocketOwner::SharedUsers(ids, _) => {
                (ids.iter().map(is_user).collect(), Some(self.set(ip.name(ENDPOINT_SETS))?))
            }
        };
        let served = self.set(ip.name(sets::PORTS))?;
        let mut rest = vec![Stmt::NotIn(vec![ip.saddr(), Key::L4proto, Key::Sport], served.name)];
        rest.extend(endpoints.map(|set| Stmt::In(set.key.clone(), set.name)));
        rest.extend(self.scope(ip, ip.daddr())?);
        rest.push(mark(OPENED_MARK));
        Some(
            owners.into_iter().map(|owner| rule(self.proto().into_iter().chain([owner]).chain(rest.clone()))).collect(),
        )
    }

    /// Matches the marked packets. `None` if the rules cannot identify the processes.
    pub(super) fn opened(&self) -> Option<Stmt> {
        self.facts.processes.as_ref().map(|_| is_mark(OPENED_MARK))
    }
}

/// Those of the [`ENDPOINT_SETS`] that have elements.
pub(super) fn endpoint_sets(facts: &NetnsFacts) -> Vec<Set> {
    let Some(SocketOwner::SharedUsers(_, endpoints)) = &facts.processes else { return Vec::new() };
    let of = |ip: Ip| {
        let element = |endpoint: &SocketAddr| {
            let (version, address) = Ip::encode(endpoint.ip());
            (version == ip).then(|| Element::one(&[&address, Proto::Tcp.numbers(), &endpoint.port().to_be_bytes()]))
        };
        let (name, key) = (ip.name(ENDPOINT_SETS), vec![ip.daddr(), Key::L4proto, Key::Dport]);
        let elements = endpoints.iter().filter_map(element).collect::<Vec<_>>().into();
        Set { name, key, data: None, interval: false, timeout: false, dynamic: None, elements }
    };
    Ip::BOTH.into_iter().map(of).filter(|set| !set.elements.is_empty()).collect()
}
