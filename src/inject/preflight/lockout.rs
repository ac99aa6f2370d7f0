//! The refusal of a fault that would lock the user out.
//!
//! Its advice must work when it is followed. So one refusal has all victims, and suggests `--except` only if the
//! planner would accept it.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, bail};

use crate::error::Usage;
use crate::fault::{Fault, Ports, ResolvedPeer, joined};
use crate::inject::plan::peers::without_excepted;
use crate::linux::netlink::sockets::Socket;
use crate::shell;

/// What a fault would cut off.
#[derive(Default)]
pub(super) struct Lockout {
    victims: Vec<String>,
    /// The values for `--except` that spare the victims.
    exceptions: Vec<ResolvedPeer>,
}

impl Lockout {
    /// `gateway` is the dead gateway that carries the login, if its ends are not affected themselves.
    pub(super) fn add_login(&mut self, login: &Socket, gateway: Option<IpAddr>) {
        let Socket { local, remote, .. } = login;
        let route = gateway.map_or_default(|gateway| format!(", which is routed through {gateway}"));
        self.add(format!("the SSH connection from {remote} to {local}{route}"), endpoint(*local));
    }

    pub(super) fn add_host(&mut self, role: &str, address: IpAddr) {
        self.add(format!("the {role} {address}"), ResolvedPeer::of_net(address.into()));
    }

    /// One victim stands for all that the same exception spares.
    fn add(&mut self, victim: String, exception: ResolvedPeer) {
        if !self.exceptions.contains(&exception) {
            self.victims.push(victim);
            self.exceptions.push(exception);
        }
    }

    /// Fails with a usage error if there is a victim.
    pub(super) fn refuse(&self, fault: &Fault) -> Result<()> {
        let victims = match &self.victims[..] {
            [] => return Ok(()),
            [only] => only.clone(),
            [first @ .., last] => format!("{} and {last}", first.join(", ")),
        };

        let example = if self.accepts_exceptions(fault) {
            format!(" (e.g. {})", shell::option("--except", joined(&self.exceptions, ",")))
        } else {
            String::new()
        };
        bail!(Usage(format!("this fault would cut off {victims}; narrow the fault{example}, or use --allow-lockout")))
    }

    /// A partition has no `--except`, and the exceptions of a fault must leave a peer that the user named.
    fn accepts_exceptions(&self, fault: &Fault) -> bool {
        let named: Vec<_> = fault.peers.iter().filter(|peer| peer.is_named()).cloned().collect();
        let exceptions = [&fault.except[..], &self.exceptions].concat();
        !fault.is_share() && without_excepted(&named, &exceptions, &fault.with).is_ok()
    }
}

fn endpoint(address: SocketAddr) -> ResolvedPeer {
    ResolvedPeer { net: address.ip().into(), ports: Some(Ports::single(address.port())), label: None }
}
