//! Makes the namespaces of a lab and the cables between them.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, bail, ensure};
use nix::fcntl::{Flock, FlockArg};

use super::nodes::{self, Node};
use super::plan::{Layout, Role, Segment};
use crate::linux::netns::{NAMES, NetNs};
use crate::linux::route::RouteSocket;
use crate::linux::sysctl;

/// The name of the bridge in the switch's namespace; its ports are named after the nodes behind them.
pub(super) const BRIDGE: &str = "br0";

/// A new namespace takes IPv4's settings from the host, which may forward or have turned IPv6 off.
const NODE: [(&str, &str); 4] = [
    ("ipv4/ip_forward", "0"),
    ("ipv6/conf/all/disable_ipv6", "0"),
    ("ipv6/conf/default/disable_ipv6", "0"),
    // Link-local addresses, too, shall be usable at once.
    ("ipv6/conf/default/accept_dad", "0"),
];
const ROUTER: [(&str, &str); 2] = [("ipv4/ip_forward", "1"), ("ipv6/conf/all/forwarding", "1")];
/// An unplugged port is an interface of the switch's own: without IPv6 (and with no IPv4 address) nothing
/// in the switch answers a node that talks into it.
const SWITCH: [(&str, &str); 2] = [("ipv6/conf/all/disable_ipv6", "1"), ("ipv6/conf/default/disable_ipv6", "1")];
/// Where `br_netfilter` is loaded, bridged packets would pass the IP hooks as well. A switch has none.
const PLAIN_SWITCH: [(&str, &str); 3] = [
    ("bridge/bridge-nf-call-iptables", "0"),
    ("bridge/bridge-nf-call-ip6tables", "0"),
    ("bridge/bridge-nf-call-arptables", "0"),
];

/// Takes the lab's name. Of several that try at once, one succeeds.
///
/// # Errors
/// When there is such a lab, whole or in part, or something of somebody else's in its place.
pub(super) fn claim(layout: &Layout) -> Result<()> {
    for role in Role::every() {
        refuse_what_is_there(layout, role)?;
    }
    let etc = nodes::etc(&layout.name, Role::Switch);
    fs::create_dir_all(&etc).with_context(|| format!("cannot create {} (use sudo)", etc.display()))?;
    let hosts = File::options()
        .append(true)
        .create(true)
        .open(etc.join("hosts"))
        .context("cannot create the lab's hosts file")?;
    let Ok(mut hosts) = Flock::lock(hosts, FlockArg::LockExclusiveNonblock) else {
        bail!("another process is creating lab {:?}", layout.name);
    };
    ensure!(hosts.metadata()?.len() == 0, "another process is creating lab {:?}", layout.name);
    hosts.write_all(layout.hosts().as_bytes()).context("cannot write the lab's hosts file")
}

fn refuse_what_is_there(layout: &Layout, role: Role) -> Result<()> {
    let lab = &layout.name;
    let netns = Node::of(layout, role).netns;
    let named = Path::new(NAMES).join(&netns).exists();
    ensure!(
        !nodes::is_ours(lab, role),
        "lab {lab:?} already exists ({netns}{}); remove it with `sudo playdead lab down --lab {lab}`",
        if named { "" } else { ", leftover files" }
    );
    ensure!(!named, "network namespace {netns} exists and was not created by playdead; use a different --lab NAME");
    let etc = nodes::etc(lab, role);
    ensure!(
        nodes::is_nobodys(lab, role),
        "{} exists and was not created by playdead; use a different --lab NAME",
        etc.display()
    );
    Ok(())
}

/// Makes every namespace with its hosts file and its cables. The name must be claimed.
///
/// # Errors
/// When the kernel refuses something (the rest stays as it is then), or when `cancelled`.
pub(super) fn build(layout: &Layout, cancelled: &AtomicBool) -> Result<()> {
    for role in layout.roles() {
        ensure!(!cancelled.load(Ordering::Relaxed), "interrupted");
        make_node(layout, role).with_context(|| format!("cannot create node {role}"))?;
    }
    let switch = Node::of(layout, Role::Switch).namespace()?;
    let bridge = RouteSocket::open(&switch)?;
    bridge.add_bridge(BRIDGE)?;
    for role in layout.roles() {
        ensure!(!cancelled.load(Ordering::Relaxed), "interrupted");
        wire(layout, role, &switch, &bridge).with_context(|| format!("cannot connect node {role} to the switch"))?;
    }
    if layout.routed { wire_agent_to_router(layout) } else { Ok(()) }
}

/// The mark is made before the namespace, so that whatever is made can be known and removed.
fn make_node(layout: &Layout, role: Role) -> Result<()> {
    let etc = nodes::etc(&layout.name, role);
    fs::create_dir_all(&etc).with_context(|| format!("cannot create {}", etc.display()))?;
    let hosts = etc.join("hosts");
    fs::write(&hosts, layout.hosts()).with_context(|| format!("cannot write {}", hosts.display()))?;
    let ns = NetNs::create(&Node::of(layout, role).netns)?;
    sysctl::set(&ns, if role == Role::Switch { &SWITCH } else { &NODE })?;
    match role {
        Role::Router => sysctl::set(&ns, &ROUTER)?,
        Role::Switch => {
            for setting in PLAIN_SWITCH {
                if sysctl::get(&ns, setting.0)?.is_some() {
                    sysctl::set(&ns, &[setting])?;
                }
            }
        }
        Role::Agent | Role::Etcd(_) => {}
    }
    RouteSocket::open(&ns)?.set_up("lo")
}

/// Lays the cable from a node to the switch, if it has one, and gives it its addresses there.
fn wire(layout: &Layout, role: Role, switch: &NetNs, bridge: &RouteSocket) -> Result<()> {
    if !layout.segments(role).contains(&Segment::Switch) {
        return Ok(());
    }
    let port = role.to_string();
    let node = RouteSocket::open(&Node::of(layout, role).namespace()?)?;
    node.add_veth("eth0", switch, &port)?;
    bridge.attach(&port, BRIDGE)?;
    add_addresses(&node, "eth0", role, Segment::Switch)?;
    if layout.routed && role != Role::Router {
        add_default_routes(&node, Segment::Switch)?;
    }
    Ok(())
}

/// The agent's cable ends in the router itself, so that its packets cross the switch once.
fn wire_agent_to_router(layout: &Layout) -> Result<()> {
    let router = Node::of(layout, Role::Router).namespace()?;
    let agent = RouteSocket::open(&Node::of(layout, Role::Agent).namespace()?)?;
    agent.add_veth("eth0", &router, "eth1")?;
    add_addresses(&RouteSocket::open(&router)?, "eth1", Role::Router, Segment::Agent)?;
    add_addresses(&agent, "eth0", Role::Agent, Segment::Agent)?;
    add_default_routes(&agent, Segment::Agent)
}

fn add_addresses(node: &RouteSocket, interface: &str, role: Role, segment: Segment) -> Result<()> {
    role.nets(segment).into_iter().flatten().try_for_each(|net| node.add_address(interface, net))
}

fn add_default_routes(node: &RouteSocket, segment: Segment) -> Result<()> {
    let gateways = Role::Router.nets(segment).into_iter().flatten();
    gateways.map(|net| net.addr()).try_for_each(|gateway| node.add_default_route(gateway))
}
