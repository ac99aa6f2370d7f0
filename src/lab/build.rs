//! Creates the namespaces of a lab and the veth pairs between them.

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, bail, ensure};
use nix::fcntl::{Flock, FlockArg};

use super::layout::{Layout, PRIVATE_PREFIX, Role, Segment};
use super::nodes::{self, Node};
use crate::linux::netlink::route::RouteSocket;
use crate::linux::netns::{NAMES, NetNs};
use crate::linux::remedy;
use crate::linux::rights::Rights;
use crate::linux::sysctl;

/// The name of the bridge in the switch's namespace; its ports are named after the nodes behind them.
pub(super) const BRIDGE: &str = "br0";

/// A new namespace inherits settings from the host, which may have forwarding on or IPv6 off.
const NODE: [(&str, &str); 5] = [
    ("ipv4/ip_forward", "0"),
    ("ipv6/conf/all/disable_ipv6", "0"),
    ("ipv6/conf/default/disable_ipv6", "0"),
    // Makes link-local addresses usable at once too.
    ("ipv6/conf/default/accept_dad", "0"),
    // A container engine opens the low ports in a network that it creates itself.
    ("ipv4/ip_unprivileged_port_start", "0"),
];
/// The engines allow this too. The kernel refuses it in a user namespace that lacks some of the groups.
const PING_FOR_ALL: (&str, &str) = ("ipv4/ping_group_range", "0 2147483647");
const ROUTER: [(&str, &str); 2] = [("ipv4/ip_forward", "1"), ("ipv6/conf/all/forwarding", "1")];
/// An unplugged port is an ordinary interface of the switch's namespace. Without IPv6 or an IPv4 address, it never
/// replies to its node.
const SWITCH: [(&str, &str); 2] = [("ipv6/conf/all/disable_ipv6", "1"), ("ipv6/conf/default/disable_ipv6", "1")];
/// With `br_netfilter` loaded, bridged packets would also pass the IP hooks, which a real switch does not have.
const PLAIN_SWITCH: [(&str, &str); 3] = [
    ("bridge/bridge-nf-call-iptables", "0"),
    ("bridge/bridge-nf-call-ip6tables", "0"),
    ("bridge/bridge-nf-call-arptables", "0"),
];

/// Reserves the lab's name. If several processes try at once, only one succeeds.
///
/// # Errors
/// Fails if all or part of the lab exists, or if another program uses one of its names.
pub(super) fn claim(layout: &Layout) -> Result<()> {
    for role in Role::every() {
        if !role.is_only_for_drills() || layout.roles().contains(&role) {
            refuse_what_is_there(layout, role)?;
        }
    }
    let etc = nodes::etc(&layout.name, Role::Switch);
    let hint = if remedy::can_sudo_help() { " (use sudo)" } else { "" };
    fs::create_dir_all(&etc).with_context(|| format!("cannot create {}{hint}", etc.display()))?;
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
        "lab {lab:?} already exists ({netns}{}); remove it with `{} lab down --lab {lab}`",
        if named { "" } else { ", leftover files" },
        remedy::playdead_command()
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

/// Creates every namespace with its hosts file and its links. The name must have been claimed.
///
/// # Errors
/// Fails if the kernel refuses a step, or if `cancelled` is set. Nothing is rolled back.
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

/// Writes the marker before creating the namespace, so that `down` can recognize and remove whatever exists.
fn make_node(layout: &Layout, role: Role) -> Result<()> {
    // `claim` has written the switch's marker. Rewriting would empty it briefly, and another process could claim the name.
    if role != Role::Switch {
        let etc = nodes::etc(&layout.name, role);
        fs::create_dir_all(&etc).with_context(|| format!("cannot create {}", etc.display()))?;
        let hosts = etc.join("hosts");
        fs::write(&hosts, layout.hosts_of(role, &host_name()))
            .with_context(|| format!("cannot write {}", hosts.display()))?;
        // Ignore the umask, because commands of other users resolve names too.
        fs::set_permissions(&hosts, Permissions::from_mode(0o644))?;
    }
    let name = Node::of(layout, role).netns;
    let is_sampled =
        layout.name.starts_with(PRIVATE_PREFIX) && matches!(role, Role::Agent | Role::Server | Role::Copy(_));
    let ns = if is_sampled { NetNs::create_for_sampling(&name) } else { NetNs::create(&name) }?;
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
        Role::Agent | Role::Etcd(_) | Role::Server | Role::Copy(_) => {
            if Rights::read()?.first_user_namespace {
                sysctl::set(&ns, &[PING_FOR_ALL])?;
            }
        }
    }
    RouteSocket::open(&ns)?.set_up("lo")
}

/// The machine's name, which the nodes share.
pub(crate) fn host_name() -> String {
    fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned()
}

/// Connects a node to the switch and assigns its addresses, if the node is on that segment.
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

/// The agent is connected directly to the router, so that its packets cross the switch only once.
fn wire_agent_to_router(layout: &Layout) -> Result<()> {
    let router = Node::of(layout, Role::Router).namespace()?;
    let agent = RouteSocket::open(&Node::of(layout, Role::Agent).namespace()?)?;
    agent.add_veth("eth0", &router, "eth1")?;
    add_addresses(&RouteSocket::open(&router)?, "eth1", Role::Router, Segment::Agent)?;
    add_addresses(&agent, "eth0", Role::Agent, Segment::Agent)?;
    add_default_routes(&agent, Segment::Agent)
}

fn add_addresses(node: &RouteSocket, interface: &str, role: Role, segment: Segment) -> Result<()> {
    for net in role.nets(segment).into_iter().flatten() {
        node.add_address(interface, net)?;
    }
    Ok(())
}

fn add_default_routes(node: &RouteSocket, segment: Segment) -> Result<()> {
    for gateway in Role::Router.nets(segment).into_iter().flatten() {
        node.add_default_route(gateway.addr())?;
    }
    Ok(())
}
