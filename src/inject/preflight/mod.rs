//! The safety checks before a commit: a fault must not cut the caller's SSH connection or, through a container, the
//! whole host.

pub(super) mod fallback;
mod lockout;

use std::fs;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, bail};
use jiff::Timestamp;

use self::lockout::Lockout;
use super::fault_plan::{FaultPlan, FaultPlans, stamp};
use crate::error::Usage;
use crate::fault::partition::shares::NodeFacts;
use crate::fault::{Fault, Gateway, Kind, Overrides, ProgramScope, ResolvedPeer, SocketOwner, in_place, is_single};
use crate::id::ProcessId;
use crate::inject::netns::target::{NetnsSelector, NetnsTarget};
use crate::inject::plan::routing;
use crate::inject::scope::Program;
use crate::linux::net::ssh_logins;
use crate::linux::netlink::sockets::Socket;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// Documentation addresses (RFC 5737, RFC 3849), used to look up the default routes.
const BEHIND_DEFAULT_ROUTE: [&str; 2] = ["198.51.100.1", "2001:db8::1"];
const DNS_PORT: u16 = 53;
const REQUIRE_TARGET: &str = "PLAYDEAD_REQUIRE_TARGET";

/// Plans that passed the safety checks. Only [`preflight`] creates this type, and a commit accepts no other.
/// `prepare` then adds what exists only after a change: cgroups, tags, the newest sockets and the delay line.
pub(crate) struct Approved {
    plans: FaultPlans,
    replace: bool,
}

impl Approved {
    /// Whether the rules may miss the connections that the peers' local processes open. `slow` never covers those.
    pub(crate) fn guesses_process_sockets(&self) -> bool {
        let mut with_processes =
            self.plans().filter(|plan| !plan.peer_pids.is_empty() && !matches!(plan.fault.kind, Kind::Slow(_)));
        with_processes.any(|plan| matches!(plan.facts.processes, None | Some(SocketOwner::SharedUsers(..))))
    }

    pub(crate) fn plans(&self) -> impl Iterator<Item = &FaultPlan> {
        self.plans.iter().map(|(plan, _)| plan)
    }

    /// Records a scheduled commit time as the start of the fault.
    pub(crate) fn set_start(&mut self, start: Timestamp) {
        let since = stamp(start);
        for (plan, _) in self.plans.iter_mut().filter(|(plan, _)| plan.has_rules()) {
            plan.fault.since.clone_from(&since);
            plan.recompile();
        }
    }

    pub(in crate::inject) fn plans_mut(&mut self) -> impl Iterator<Item = &mut FaultPlan> {
        self.plans.iter_mut().map(|(plan, _)| plan)
    }

    pub(in crate::inject) fn replaces(&self) -> bool {
        self.replace
    }

    pub(in crate::inject) fn with_sockets(&self) -> &FaultPlans {
        &self.plans
    }

    /// Recompiles the rules for this kernel now. Otherwise that happens when the kernel refuses them.
    pub(crate) fn detect_kernel(&mut self) -> Result<()> {
        fallback::detect(&mut self.plans).map(drop)
    }

    pub(in crate::inject) fn into_plans(self) -> FaultPlans {
        self.plans
    }
}

/// Runs every safety check that `overrides` does not turn off. A refusal is a usage error.
pub(in crate::inject) fn preflight(mut plans: FaultPlans, overrides: Overrides) -> Result<Approved> {
    fallback::assume(&mut plans)?;
    for (plan, _) in &plans {
        check_explicit_target(&plan.place)?;
    }

    for plan in plans.iter().flat_map(|(plan, _)| plan.with_companions()).filter(|plan| plan.has_rules()) {
        if !overrides.allow_host_network {
            check_host_network(&plan.place)?;
        }

        let snapshot = Snapshot::of(&plan.place.ns);
        if !overrides.allow_lockout {
            match &plan.program {
                Some(program) => check_own_logins(&snapshot, &plan.fault, program)?,
                None => check_lockout(&snapshot, &plan.fault)?,
            }
        }
        log::debug!("{} {} passed the safety checks", plan.fault.name, in_place(&plan.place.label));
    }
    Ok(Approved { plans, replace: overrides.replace })
}

/// The part of the preflight that a remote node cannot run, because it does not know the caller's SSH connection. The
/// node may be at either end of that connection.
pub(crate) fn check_remote_lockout(node: &NodeFacts, fault: &Fault) -> Result<()> {
    let here = NetNs::current()?;
    if node.namespace == Some(here.global_id()?) {
        return check_lockout(&Snapshot::of(&here), fault);
    }

    let mut logins = ssh_logins::connections(&Snapshot::of(&here))?;
    logins.retain(|login| !login.remote.ip().is_loopback() && node.has_address(&login.remote.ip()));
    cut_logins(&logins, fault).refuse(fault)
}

/// docs/daemonset.yaml sets the variable, because a fault in playdead's own pod affects nothing.
fn check_explicit_target(target: &NetnsTarget) -> Result<()> {
    if target.origin == NetnsSelector::Here && std::env::var_os(REQUIRE_TARGET).is_some_and(|value| !value.is_empty()) {
        bail!(Usage(format!(
            "this fault would affect only playdead's own pod; add --pod NAMESPACE/NAME ({REQUIRE_TARGET} is set)"
        )));
    }
    Ok(())
}

/// Whether this is the namespace of playdead or of PID 1.
pub(crate) fn is_host_network(ns: &NetNs) -> Result<bool> {
    // The namespace of PID 1 may not be readable.
    let host = [NetNs::current()?.id().ok(), NetNs::id_at(&NetNs::path_of_pid(ProcessId::INIT)).ok()];
    Ok(host.contains(&Some(ns.id()?)))
}

fn check_host_network(target: &NetnsTarget) -> Result<()> {
    if target.origin.is_container() && is_host_network(&target.ns)? {
        bail!(Usage(format!(
            "{} uses the host network, so the fault would affect the whole host; use --allow-host-network to proceed",
            target.origin
        )));
    }
    Ok(())
}

/// During an SSH login, also refuses to cut the gateway of the login, and a prefix that contains the default gateway or
/// a name server.
fn check_lockout(snapshot: &Snapshot, fault: &Fault) -> Result<()> {
    let logins = ssh_logins::connections(snapshot)?;
    if logins.is_empty() {
        return Ok(());
    }
    let mut lockout = cut_logins(&logins, fault);

    // A companion affects only the NATed connections of another namespace.
    if fault.name.is_companion() {
        return lockout.refuse(fault);
    }
    for login in &logins {
        if let Some(gateway) = cut_gateway(snapshot, fault, login)? {
            lockout.add_login(login, Some(gateway));
        }
    }
    add_hosts_in_prefixes(snapshot, fault, &mut lockout)?;
    lockout.refuse(fault)
}

/// Adds the default gateways and name servers that a prefix contains.
fn add_hosts_in_prefixes(snapshot: &Snapshot, fault: &Fault, lockout: &mut Lockout) -> Result<()> {
    for address in BEHIND_DEFAULT_ROUTE.iter().filter_map(|address| address.parse().ok()) {
        let Some(gateway) = snapshot.gateway_to(address)? else { continue };
        // Only an exception without ports spares port 0, and only such an exception keeps a gateway routing.
        if is_cut_by_prefix(fault, SocketAddr::new(gateway, 0)) {
            lockout.add_host("default gateway", gateway);
        }
    }

    for server in name_servers() {
        if is_cut_by_prefix(fault, SocketAddr::new(server, DNS_PORT)) {
            lockout.add_host("name server", server);
        }
    }
    Ok(())
}

fn is_cut_by_prefix(fault: &Fault, endpoint: SocketAddr) -> bool {
    !fault.excepts(endpoint) && fault.peers.iter().any(|peer| is_in_prefix(peer, endpoint.ip()))
}

/// A scoped fault can cut only the SSH connections of its own program.
fn check_own_logins(snapshot: &Snapshot, fault: &Fault, program: &Program) -> Result<()> {
    let logins = ssh_logins::connections(snapshot)?;
    if logins.is_empty() {
        return Ok(());
    }

    let inodes = snapshot.processes().sockets_of(&program.planned_processes()?);
    // A login leaves the unit of its SSH server, but its socket stays in that unit's cgroup.
    let is_unit = matches!(program.scope.program, ProgramScope::Unit(_));
    if is_unit || logins.iter().any(|login| inodes.contains(&login.inode)) {
        check_lockout(snapshot, fault)
    } else {
        Ok(())
    }
}

fn cut_logins(logins: &[Socket], fault: &Fault) -> Lockout {
    let mut lockout = Lockout::default();
    // `hush` drops only packets that end a connection.
    if !fault.kind.properties().disrupts_traffic {
        return lockout;
    }

    for login in logins {
        if fault.is_about(login.local, login.remote) {
            lockout.add_login(login, None);
        }
    }
    lockout
}

/// The dead gateway that carries the login, if any. The rules match its MAC address, so the login's next hop can be any
/// of its addresses.
fn cut_gateway(snapshot: &Snapshot, fault: &Fault, login: &Socket) -> Result<Option<IpAddr>> {
    if !fault.includes(login.local) || fault.excepts(login.remote) {
        return Ok(None);
    }

    let next_hop = snapshot.gateway_to(login.remote.ip())?.unwrap_or(login.remote.ip());
    let mac =
        snapshot.neighbours()?.iter().find(|neighbour| neighbour.ip == next_hop).map(|neighbour| &neighbour.mac[..]);

    let gateways = routing::gateways(snapshot, fault, false)?;
    Ok(gateways.iter().find(|gateway| is_next_hop(gateway, next_hop, mac)).map(|gateway| gateway.address))
}

fn is_next_hop(gateway: &Gateway, next_hop: IpAddr, next_hop_mac: Option<&[u8]>) -> bool {
    let is_same_family = gateway.address.is_ipv4() == next_hop.is_ipv4();
    let is_same_mac = gateway.mac.is_some_and(|mac| next_hop_mac == Some(&mac[..]));
    gateway.address == next_hop || (is_same_family && is_same_mac)
}

/// The planner splits a prefix into parts, which leave out the target's own addresses.
fn is_in_prefix(part: &ResolvedPeer, address: IpAddr) -> bool {
    part.ports.is_none() && !is_single(&part.whole().net) && part.net.contains(&address)
}

fn name_servers() -> Vec<IpAddr> {
    let text = fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    text.lines().filter_map(|line| line.strip_prefix("nameserver")?.trim().parse().ok()).collect()
}
