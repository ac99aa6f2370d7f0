//! Predicts whether a fault cuts the login to one of its hosts. Only such a host may leave its commit unconfirmed.
//!
//! Neither end knows enough alone. The host sees the address from which an SSH login arrives, even behind NAT, and the
//! gateway that it uses. The controller sees the connections of any transport, and the rules of the other hosts.

use std::time::Duration;

use anyhow::Result;

use super::host::Host;
use super::node_fault::RemotePart;
use crate::error::{Usage, is_of};
use crate::fault::{Connections, Fault, Lifetime};
use crate::linux::netlink::sockets::Socket;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::session::protocol::{Part, PrepareReply, Request};

/// Includes the time for name lookups.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(30);
const SSH_PORT: u16 = 22;

/// The host's lockout guard protects the connection of `via`, which only a held fault needs. For any other fault, a
/// refusal by that guard shows that the login is cut.
pub(super) fn prepare(mut host: Host, mut part: Part, lifetime: Lifetime) -> Result<RemotePart> {
    if host.node.via().is_none() || lifetime == Lifetime::Held {
        let plan = request_plan(&mut host, &part)?;
        return Ok(RemotePart::new(host, plan));
    }

    part.allow_lockout = false;
    match request_plan(&mut host, &part) {
        Err(error) if is_of::<Usage>(&error) => log::debug!("{}: {error:#}", host.node.name),
        plan => return Ok(RemotePart::new(host, plan?)),
    }

    part.allow_lockout = true;
    let plan = request_plan(&mut host, &part)?;
    let mut prepared = RemotePart::new(host, plan);
    prepared.is_cut_off = disrupts_open_connections(&prepared.plan.fault);
    Ok(prepared)
}

fn request_plan(host: &mut Host, part: &Part) -> Result<PrepareReply> {
    host.session.call(&Request::Prepare(Box::new(part.clone())), PREPARE_TIMEOUT)
}

/// Marks the parts whose `via` has a connection from this namespace that any part cuts.
pub(super) fn mark_cut_off(parts: &mut [RemotePart]) -> Result<()> {
    let here = NetNs::current()?;
    let snapshot = Snapshot::of(&here);
    let namespace = here.global_id()?;
    for index in 0..parts.len() {
        for login in connections_of(&parts[index], &snapshot)? {
            if parts.iter().any(|part| cuts(part, &login, &namespace)) {
                parts[index].is_cut_off = true;
            }
        }
    }
    Ok(())
}

fn connections_of(part: &RemotePart, snapshot: &Snapshot) -> Result<Vec<Socket>> {
    if part.node.via().is_none() {
        return Ok(Vec::new());
    }
    let processes = snapshot.processes();
    let inodes = processes.sockets_of(&processes.with_descendants(&[part.session_pid()], |_| false));
    let mut own = Vec::new();
    let mut shared = Vec::new();
    for socket in snapshot.connections()? {
        if inodes.contains(&socket.inode) {
            own.push(*socket);
        } else if socket.remote.port() == SSH_PORT && ends_at(part, socket) {
            shared.push(*socket);
        }
    }
    // With `ControlMaster`, another process holds the connection of `ssh`.
    Ok(if own.is_empty() { shared } else { own })
}

/// `login` is a socket in the controller's `namespace`.
fn cuts(part: &RemotePart, login: &Socket, namespace: &str) -> bool {
    let fault = &part.plan.fault;
    let is_on_path = part.namespace == namespace || ends_at(part, login);
    is_on_path && fault.scope.is_none() && disrupts_open_connections(fault) && fault.is_about(login.local, login.remote)
}

fn ends_at(part: &RemotePart, socket: &Socket) -> bool {
    let address = socket.remote.ip();
    !address.is_loopback() && part.facts.has_address(&address)
}

fn disrupts_open_connections(fault: &Fault) -> bool {
    fault.kind.properties().disrupts_traffic && fault.connections != Connections::New
}
