//! Planning step: describes how a planned fault differs from the real failure.

use ipnet::IpNet;

use super::routes::Routes;
use crate::fault::partition::shares::is_routable;
use crate::fault::{
    BridgeReject, Fault, FaultRequest, Feature, Host, Kind, Loss, LossScope, Members, NetnsFacts, Note, Proto, Shape,
    in_place, joined,
};
use crate::inject::read::active::ActiveFault;

const LEADER_IS_KEPT: &str = "the etcd members stay connected and keep their leader; use `playdead partition --isolate \
     leader` to force an election";

/// Hiding the etcd leader from a client does not cause an election.
pub(super) fn leader_is_kept(request: &FaultRequest, facts: &NetnsFacts) -> Option<Note> {
    let names_leader = request.peers.iter().any(|peer| matches!(peer.host, Host::Etcd { which: Members::Leader, .. }));
    if !names_leader || !facts.here.is_empty() {
        return None;
    }
    Some(Note::advice(LEADER_IS_KEPT))
}

/// Notes that local traffic to a local peer is spared, unless the peers are nodes that have the target to themselves.
pub(super) fn own_traffic_is_spared(request: &FaultRequest, facts: &NetnsFacts) -> Option<Note> {
    let names_only_nodes = request.peers.iter().all(|peer| matches!(peer.host, Host::Node { .. }));
    let mut own = facts.addresses.iter().map(IpNet::addr).filter(is_routable);
    let is_expected = names_only_nodes && own.all(|address| facts.peers_on_links.contains(&address));
    if is_expected {
        return None;
    }
    let address = facts.peers_on_links.first()?;
    Some(Note::gap(format!(
        "traffic from the target to its own address {address} is not affected; add a port to the peer to include it"
    )))
}

/// Warns if one of two overlapping faults refuses packets before the other has delayed them.
pub(in crate::inject) fn early_refusals(fault: &Fault, facts: &NetnsFacts, other: &ActiveFault) -> Option<Note> {
    let refusing_scope = match (fault.kind, other.kind()?) {
        (Kind::Slow(_), kind) if kind.refuses() => &other.scope,
        (kind, Kind::Slow(_)) if kind.refuses() => &fault.scope,
        _ => return None,
    };
    let effect = if !facts.support.has(Feature::Dup) {
        "on this kernel, refusals can arrive too early or be lost"
    } else if refusing_scope.is_some() {
        "the refusals of a scoped fault are delayed only on their way back"
    } else if facts.passes_traffic() {
        "refusals of forwarded traffic are not delayed; inject slow on the client instead"
    } else {
        return None;
    };
    Some(Note::gap(format!("together with {}, {effect}", other.name)))
}

/// Lists what cannot be simulated exactly in the namespace with this label.
pub(super) fn limits(label: &str, fault: &Fault, facts: &NetnsFacts, routes: &Routes) -> Vec<Note> {
    let mut notes = Vec::new();
    let refuses = fault.kind.refuses() && fault.direction.to();
    if refuses && fault.scope.is_none() && !facts.ports.is_empty() && facts.bridge_reject == BridgeReject::Missing {
        notes.push(Note::gap(format!(
            "bridged traffic {} is not rejected and still passes: the kernel lacks CONFIG_NFT_BRIDGE_REJECT",
            in_place(label)
        )));
    }
    if facts.spares_proxy() {
        notes.push(Note::gap(
            "connections that a REDIRECT rule sends to a local proxy stay up; the fault affects only the proxy's own \
             connections to the peer",
        ));
    }
    if !facts.rewrites {
        notes.extend(without_writes(fault));
    }
    let is_slow = matches!(fault.kind, Kind::Slow(_));
    if fault.scope.is_some() && !facts.rewrites && !is_slow {
        notes.push(Note::gap(
            "the kernel forbids packet rewriting in this user namespace, so the program gets EPERM for datagrams to \
             other hosts",
        ));
    }
    if ((fault.direction.to() && fault.scope.is_none()) || is_slow) && !facts.unnamed.is_empty() {
        let names = joined(facts.unnamed.iter().map(|device| &device.name), ", ");
        let effect = if is_slow {
            "their traffic is not slowed"
        } else {
            "uncached neighbours on them fail with ETIMEDOUT instead of EHOSTUNREACH"
        };
        notes.push(Note::gap(format!("nft cannot express these device names: {names}; {effect}")));
    }
    match fault.kind {
        Kind::Slow(Shape { rate: Some(_), .. }) if fault.peers.iter().any(|peer| peer.net.addr().is_loopback()) => {
            notes.push(Note::gap(
                "with loopback's default MTU, TCP can fall short of a low --rate; try `ip link set lo mtu 1500`",
            ));
        }
        Kind::Slow(_) if facts.is_nat_router() && !(fault.with.is_empty() && fault.except.is_empty()) => {
            notes.push(Note::gap(
                "for masqueraded traffic, --with and --except see this host's address, not the client's",
            ));
        }
        Kind::Lossy(Loss { scope: LossScope::Connection { seed }, .. }) => {
            notes.push(Note::tip(format!("use --seed {seed} to drop the same connections again")));
        }
        Kind::Unreachable(_) if fault.peers.iter().any(|peer| peer.net.addr().is_loopback()) => {
            notes.push(Note::gap(
                "unreachable has no effect on loopback addresses, whose traffic never crosses a router",
            ));
        }
        Kind::Unreachable(_) if fault.direction.to() && fault.proto != Proto::Udp => {
            notes.push(Note::difference(
                "if the client and the rules are on the same machine, an IPv6 or blocking IPv4 connect() fails only \
                 after 1 s, when the SYN is retransmitted; across a real link it fails immediately",
            ));
        }
        Kind::DeadHost if fault.direction.to() && routes.has_routed_peer && fault.scope.is_none() => {
            notes.push(Note::difference(
                "the peer is behind a router, so clients time out instead of receiving ICMP host unreachable",
            ));
        }
        _ => {}
    }
    if fault.kind.properties().resets
        && let Some(first) = routes.guessed.first()
    {
        let more = match routes.guessed.len() {
            1 => String::new(),
            all => format!(" and {} more", all - 1),
        };
        notes.push(Note::difference(format!(
            "hop count unknown for {first}{more}; the TTL of RST packets may differ from the peer's"
        )));
    }
    notes
}

/// Describes how the fault differs if rules may not rewrite packets.
fn without_writes(fault: &Fault) -> Option<Note> {
    let what = match fault.kind {
        Kind::DeadProcess(_) => {
            "ICMP errors come from this host's address, RSTs carry this host's TTL, and fragmented datagrams \
             are dropped instead of rejected"
        }
        Kind::Unreachable(_) => "fragmented datagrams are dropped instead of rejected",
        Kind::HungProcess(_) => "the sequence numbers of ACKs advance past the dropped replies",
        Kind::Rebooted => "RSTs carry this host's TTL",
        Kind::DeadHost | Kind::Hush | Kind::Lossy(_) | Kind::Slow(_) => return None,
    };
    Some(Note::gap(format!("the kernel forbids packet rewriting in this user namespace, so {what}")))
}

#[cfg(test)]
mod tests {
    use super::super::tests::requested;
    use super::*;
    use crate::fault::{Code, Device};

    #[test]
    fn each_limit_is_reported_only_where_it_applies() {
        let plain = NetnsFacts::default();
        let with_proxy = NetnsFacts { redirects: true, ..plain.clone() };
        let with_local_redirect = NetnsFacts { here: vec!["10.0.0.2/32".parse().unwrap()], ..with_proxy.clone() };
        let with_bridge = NetnsFacts { ports: vec![Device { index: 3, name: "p0".into() }], ..plain.clone() };
        let unreachable = Kind::Unreachable(Code::Host);
        for (kind, peer, facts, expected) in [
            (Kind::DeadHost, "10.0.0.2", &plain, None),
            (Kind::DeadHost, "10.0.0.2", &with_proxy, Some("REDIRECT")),
            (Kind::DeadHost, "10.0.0.2", &with_local_redirect, None),
            (Kind::DeadHost, "10.0.0.2", &with_bridge, None),
            (Kind::Rebooted, "10.0.0.2", &with_bridge, Some("CONFIG_NFT_BRIDGE_REJECT")),
            (unreachable, "10.0.0.2", &plain, Some("only after 1 s")),
            (unreachable, "127.0.0.9", &plain, Some("no effect on loopback")),
        ] {
            let notes = limits("n1", &requested(kind, peer).1, facts, &Routes::default());
            assert_eq!(notes.len(), usize::from(expected.is_some()), "{kind} {peer}: {notes:?}");
            assert!(Note::texts(&notes).concat().contains(expected.unwrap_or_default()), "{notes:?}");
        }
    }
}
