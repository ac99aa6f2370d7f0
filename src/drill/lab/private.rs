//! The hosts of one job or round, with etcd's members or the user's server among them. The lab's own guard removes it
//! even if drill is killed.

use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use super::forward::{Forward, Relay};
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{CleanupAction, Guard};
use crate::id::ProcessId;
use crate::lab::{self, Layout, OwnerLock, PRIVATE_PREFIX, Role};
use crate::linux::container::launch::Network;
use crate::linux::netns::NetNs;
use crate::linux::process::table::ProcessTable;

pub(crate) struct PrivateLab {
    pub(super) layout: Layout,
    /// Where the service can run. A single copy runs on the first.
    pub(crate) hosts: Vec<LabHost>,
    relays: Vec<Relay>,
    guard: Guard,
    /// Dropped after the guard has exited.
    lock: Option<OwnerLock>,
}

pub(crate) struct LabHost {
    /// The name of the lab's node.
    pub(crate) name: String,
    pub(crate) address: IpAddr,
    pub(crate) network: Network,
}

impl PrivateLab {
    /// A lab whose only server is the user's own. Without `copies`, the service runs on the agent.
    pub(crate) fn for_server(copies: u8, forwards: &[Forward]) -> Result<Self> {
        let mut lab = Self::reserve(0, copies)?;
        lab::create_hosts(&lab.layout)?;
        lab.start_relays(forwards)?;
        Ok(lab)
    }

    /// Chooses the name, and arranges the removal of whatever is then created under it.
    pub(super) fn reserve(members: u8, copies: u8) -> Result<Self> {
        let name = format!("{PRIVATE_PREFIX}{:08x}", fastrand::u32(..));
        let layout = Layout { name, members, routed: false, copies };
        let hosts = service_roles(copies).into_iter().map(|role| LabHost::of(&layout, role)).collect();

        let mut lab = Self { layout, hosts, relays: Vec::new(), guard: Guard::start()?, lock: None };
        lab.guard.add(lab.removal())?;
        lab.lock = Some(OwnerLock::acquire(lab.name())?);
        Ok(lab)
    }

    pub(super) fn start_relays(&mut self, forwards: &[Forward]) -> Result<()> {
        for host in &self.hosts {
            for forward in forwards {
                self.relays.push(Relay::start(forward, &NetNs::named(&host.network.netns)?)?);
            }
        }
        Ok(())
    }

    pub(crate) fn name(&self) -> &str {
        &self.layout.name
    }

    /// It exists only in a lab [for a server](Self::for_server).
    pub(crate) fn server_host(&self) -> LabHost {
        LabHost::of(&self.layout, Role::Server)
    }

    /// The addresses and names that resolve for the service.
    pub(crate) fn addresses_and_names(&self) -> Vec<String> {
        self.hosts[0].network.hosts.iter().flat_map(|(address, name)| [address.to_string(), name.clone()]).collect()
    }

    /// The processes on all of its hosts.
    pub(crate) fn processes(&self, table: &ProcessTable) -> Vec<ProcessId> {
        let hosts = self.layout.roles().into_iter().map(|role| lab::Node::of(&self.layout, role).netns);
        let ids = hosts.filter_map(|name| NetNs::named(&name).and_then(|ns| ns.id()).ok());
        ids.flat_map(|id| table.in_netns(id)).collect()
    }

    /// The endpoints of `--forward`.
    pub(super) fn forwarded(&self) -> impl Iterator<Item = SocketAddr> {
        self.relays.iter().flat_map(|relay| relay.endpoints.clone())
    }

    fn removal(&self) -> CleanupAction {
        CleanupAction::RemoveLab(self.name().to_owned())
    }
}

/// The node on which a single copy of the service runs.
pub(crate) fn service_node(copies: u8) -> String {
    service_roles(copies)[0].to_string()
}

fn service_roles(copies: u8) -> Vec<Role> {
    if copies == 0 { vec![Role::Agent] } else { (1..=copies).map(Role::Copy).collect() }
}

impl LabHost {
    /// Many elections identify a candidate by its host name, so each copy has its own.
    fn of(layout: &Layout, role: Role) -> Self {
        let lab::Node { name, netns, addresses, .. } = lab::Node::of(layout, role);
        let own_name = if role == Role::Agent { lab::host_name() } else { name.clone() };
        let hosts = layout.names_on(role, &own_name);
        Self { name, address: addresses[0], network: Network { netns, own_name, hosts } }
    }

    /// The namespace for its commands, with its host name.
    pub(crate) fn namespace(&self) -> Result<NetNs> {
        Ok(NetNs::named(&self.network.netns)?.with_host_name(&self.name))
    }
}

impl Drop for PrivateLab {
    /// After an error, the guard tries again and reports it.
    fn drop(&mut self) {
        if self.removal().execute(None, &CancelToken::new()).is_ok() {
            let _ = self.guard.done(&self.removal());
        }
    }
}
