//! Decides which faults need a companion, and warns where one is needed but impossible.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use ipnet::IpNet;

use super::links::{Link, LinkFinder};
use crate::error::Usage;
use crate::fault::partition::shares::is_routable;
use crate::fault::{Direction, Fault, Kind, NetnsFacts, Note, Proto, ResolvedPeer, in_place, list_peer_names};
use crate::id::{NetnsId, ProcessId};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::netns::sockets::Sockets;
use crate::inject::netns::target::{NetnsSelector, NetnsTarget};
use crate::inject::plan::{Draft, plan_companion};
use crate::inject::read::facts;
use crate::inject::read::nftables::Nftables;
use crate::inject::read::survey::{is_closed, readable};
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::route::{Address, Way};
use crate::linux::snapshot::{Snapshot, WantedPeer};
use crate::nft::Ruleset;
use crate::shell;

/// Devices of Service implementations that use IPVS or eBPF instead of netfilter NAT.
const OTHER_PROXIES: [&str; 3] = ["kube-ipvs0", "cilium_host", "bpfin.cali"];

/// A namespace next to a target that has NAT rules.
struct Upstream {
    target: Rc<NetnsTarget>,
    nft: Arc<Nft>,
    destinations: BTreeSet<IpAddr>,
    masquerades: bool,
    has_other_proxy: bool,
}

/// What is at the other end of a link.
#[derive(Clone)]
enum FarEnd {
    /// The namespace is not visible, or this process may not read its rules.
    Unknown,
    WithoutNat,
    Nat(Rc<Upstream>),
}

/// Remembers the upstream namespaces that it has found, because the targets of one command usually share them.
#[derive(Default)]
pub(in crate::inject) struct Companions {
    finder: LinkFinder,
    far_ends: HashMap<NetnsId, FarEnd>,
}

impl Companions {
    /// Gives the plan one companion for each upstream namespace that has NAT. A companion that is not needed has no
    /// rules, and only removes the companions of replaced faults.
    pub(in crate::inject) fn attach(
        &mut self,
        plan: &mut FaultPlan,
        snapshot: &Snapshot,
        nft: &Nft,
        sockets: &mut Sockets,
    ) -> Result<()> {
        let name = &plan.fault.name;
        if name.is_companion() || name.is_successor() {
            bail!(Usage(format!("names like {name} are reserved for playdead's own rules; use another --name")));
        }
        let links = self.finder.links_of(snapshot)?;
        // An unprivileged dry run cannot read NAT rules.
        if links.is_empty() || readable(nft).is_none() {
            return Ok(());
        }

        let mut far_ends = Vec::new();
        for link in links {
            let far_end = self.far_end(&link, sockets)?;
            if let FarEnd::Nat(upstream) = &far_end {
                add_companion(plan, snapshot, &link.devices, upstream)?;
            }
            far_ends.push(far_end);
        }
        plan.notes.extend(warning(plan, snapshot, &far_ends)?);
        Ok(())
    }

    fn far_end(&mut self, link: &Link, sockets: &mut Sockets) -> Result<FarEnd> {
        let Some(upstream) = &link.upstream else { return Ok(FarEnd::Unknown) };
        let far_end = match self.far_ends.entry(upstream.ns.id()?) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(inspect(upstream, sockets)?),
        };
        Ok(far_end.clone())
    }
}

fn inspect(target: &Rc<NetnsTarget>, sockets: &mut Sockets) -> Result<FarEnd> {
    let ns = &target.ns;
    let mut read = || -> Result<FarEnd> {
        // A socket in `sockets` would keep every neighbouring namespace alive.
        let rules = ns.run(|| facts::nat_rules(ns, &Nft::open(ns)?))??;
        if !rules.exist() {
            return Ok(FarEnd::WithoutNat);
        }
        let nft = sockets.open(target)?;
        let snapshot = Snapshot::of(ns);
        let devices = snapshot.interfaces()?;
        Ok(FarEnd::Nat(Rc::new(Upstream {
            target: Rc::clone(target),
            destinations: rules.destinations(&nft)?,
            masquerades: rules.masquerade(),
            has_other_proxy: devices.iter().any(|device| OTHER_PROXIES.contains(&device.name.as_str())),
            nft,
        })))
    };
    match read() {
        Err(error) if is_closed(&error) => Ok(FarEnd::Unknown),
        other => other.with_context(|| format!("cannot read the NAT rules {}", in_place(&target.label))),
    }
}

fn add_companion(plan: &mut FaultPlan, snapshot: &Snapshot, devices: &[u32], upstream: &Upstream) -> Result<()> {
    let own = affected_addresses(plan, snapshot, |device| devices.contains(&device))?;
    let fault = Fault {
        name: plan.fault.name.companion(plan.place.ns.id()?.inode),
        peers: other_peers(plan).cloned().collect(),
        connects_to: Vec::new(),
        opened_connections: BTreeSet::new(),
        with: own.iter().copied().map(IpNet::from).collect(),
        // The sender's side is the only one that can cut masqueraded traffic to a node behind another upstream.
        direction: if is_two_way_share(&plan.fault) { Direction::Both } else { plan.fault.direction },
        partition: None,
        ..plan.fault.clone()
    };
    let at_upstream = Snapshot::of(&upstream.target.ns);
    let is_needed =
        !fault.peers.is_empty() && !own.is_empty() && is_nated(plan, snapshot, &own, upstream, &at_upstream)?;
    // A pod with `hostPID` sees its node as the namespace of PID 1.
    let is_node = upstream.target.origin == NetnsSelector::Pid(ProcessId::INIT) && is_pod(&plan.place);
    let place = if is_node { "on the pod's node".to_owned() } else { in_place(&upstream.target.label) };

    let mut draft = Draft::new(fault, NetnsFacts::default(), Ruleset { tables: Vec::new() });
    if is_needed && (matches!(draft.fault.kind, Kind::Slow(_)) || draft.fault.scope.is_some()) {
        let effect = if draft.fault.scope.is_some() { "affected by a scoped fault" } else { "slowed" };
        plan.notes.push(Note::gap(format!(
            "traffic that is NATed to the peer {place} is not {effect}; add the address that the client connects to"
        )));
    } else if is_needed {
        draft = plan_companion(draft.fault, &at_upstream, Nftables(Some(&upstream.nft)))?;
        plan.facts.has_companion = true;
        plan.recompile();
        plan.notes.push(Note::tip(format!("the fault also has rules {place}, where some of this traffic is NATed")));
    }
    plan.companions.push((FaultPlan::new(upstream.target.try_clone()?, draft), Arc::clone(&upstream.nft)));
    Ok(())
}

/// Whether the upstream can NAT traffic between the target's addresses and the peers.
fn is_nated(
    plan: &FaultPlan,
    snapshot: &Snapshot,
    own: &[IpAddr],
    upstream: &Upstream,
    at_upstream: &Snapshot,
) -> Result<bool> {
    let is_backend = |net: IpNet| upstream.destinations.range(net.network()..=net.broadcast()).next().is_some();
    if other_peers(plan).any(|peer| is_backend(peer.net)) {
        return Ok(true);
    }
    if plan.fault.kind != Kind::DeadHost || !upstream.masquerades {
        return Ok(false);
    }
    let is_routed = has_peer(plan, snapshot, |way| way != Some(Way::OnLink))?;
    let may_be_masqueraded = is_routed || own.iter().any(|address| is_backend((*address).into()));
    // Without the last condition, every fault in a container would add rules on its host.
    Ok(may_be_masqueraded && (plan.fault.is_share() || has_attached_peer(plan, at_upstream)?))
}

/// Whether a peer is another namespace at the far end of one of the upstream's veth devices.
fn has_attached_peer(plan: &FaultPlan, upstream: &Snapshot) -> Result<bool> {
    let mut on_link = Vec::new();
    for peer in other_peers(plan) {
        if way_to(upstream, peer)? == Some(Way::OnLink) {
            on_link.push(WantedPeer::by_address(peer.net));
        }
    }
    let target = plan.place.ns.id()?;
    for located in upstream.locate(on_link)? {
        if located.snapshot.ns()?.id()? != target {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Warns if NAT may hide traffic from the fault, and no companion can cut it.
fn warning(plan: &FaultPlan, snapshot: &Snapshot, far_ends: &[FarEnd]) -> Result<Option<Note>> {
    let peers: Vec<_> = other_peers(plan).cloned().collect();
    if peers.is_empty() {
        return Ok(None);
    }
    let sees_services = |far_end: &FarEnd| match far_end {
        FarEnd::Nat(upstream) => !upstream.destinations.is_empty() && !upstream.has_other_proxy,
        FarEnd::Unknown | FarEnd::WithoutNat => false,
    };
    let is_hidden = far_ends.iter().any(|far_end| matches!(far_end, FarEnd::Unknown));
    let is_pod = is_pod(&plan.place);
    let place = in_place(&plan.place.label);
    if is_hidden && (is_pod || (plan.fault.is_share() && has_peer(plan, snapshot, |way| way == Some(Way::Routed))?)) {
        let Some(own) = affected_addresses(plan, snapshot, |_| true)?.pop() else { return Ok(None) };
        let verb = plan.fault.kind.verb();
        let peer = shell::quote(peers[0].whole().to_string());
        return Ok(Some(Note::gap(format!(
            "traffic that the node NATs, such as to a Service, is not cut {place}; run \
             `playdead {verb} {peer} --with {own}` on the node"
        ))));
    }
    if !is_pod || far_ends.iter().any(sees_services) {
        return Ok(None);
    }
    Ok(Some(Note::gap(format!(
        "the node does not use netfilter NAT for Services, so {} may stay reachable {place} through a Service; \
             inject a fault on its ClusterIP too",
        list_peer_names(&peers)
    ))))
}

/// The peers that are outside the target. A `/0` peer or a published port is what the target connects to,
/// before any NAT.
fn other_peers(plan: &FaultPlan) -> impl Iterator<Item = &ResolvedPeer> {
    let is_outside = |peer: &&ResolvedPeer| {
        let whole = peer.whole().net;
        peer.is_named() && is_routable(&peer.net.addr()) && whole.prefix_len() > 0 && !plan.facts.here.contains(&whole)
    };
    plan.fault.peers.iter().filter(|peer| plan.fault.members.is_empty() && !peer.is_published()).filter(is_outside)
}

/// The target's addresses that the fault applies to, IPv4 last.
fn affected_addresses(plan: &FaultPlan, snapshot: &Snapshot, is_device: impl Fn(u32) -> bool) -> Result<Vec<IpAddr>> {
    let with = &plan.fault.with;
    let applies = |ip: &IpAddr| is_routable(ip) && (with.is_empty() || with.iter().any(|net| net.contains(ip)));
    let on_devices = snapshot.addresses()?.iter().filter(|address| is_device(address.device));
    let mut addresses: Vec<_> = on_devices.map(Address::ip).filter(applies).collect();
    addresses.sort_by_key(IpAddr::is_ipv4);
    Ok(addresses)
}

/// Whether the target's route to some peer, or its absence, satisfies `is_wanted`.
fn has_peer(plan: &FaultPlan, snapshot: &Snapshot, is_wanted: impl Fn(Option<Way>) -> bool) -> Result<bool> {
    for peer in other_peers(plan) {
        if is_wanted(way_to(snapshot, peer)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn way_to(snapshot: &Snapshot, peer: &ResolvedPeer) -> Result<Option<Way>> {
    Ok(snapshot.route_to(peer.net.addr())?.map(|route| route.way))
}

/// Only the shares of a one-way partition let ARP pass.
fn is_two_way_share(fault: &Fault) -> bool {
    fault.is_share() && fault.proto == Proto::All
}

fn is_pod(target: &NetnsTarget) -> bool {
    match target.origin {
        NetnsSelector::Pod(_) => true,
        NetnsSelector::Here => {
            std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() || Path::new("/run/secrets/kubernetes.io").exists()
        }
        NetnsSelector::NetNs(_) | NetnsSelector::Pid(_) | NetnsSelector::Container(_) => false,
    }
}
