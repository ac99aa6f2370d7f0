//! The private cluster of one drill. Its own guard removes it even if drill is killed.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use anyhow::{Result, bail};

use super::client_port::ClientPort;
use super::forward::{Forward, Relay};
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{CleanupAction, Guard};
use crate::cluster::{Node, lab_nodes, wait_for_lab_with};
use crate::lab::{self, Certificates, Layout, Options, OwnerLock, PRIVATE_PREFIX, Role};
use crate::linux::container::launch::Network;
use crate::linux::netns::NetNs;

const MEMBERS: u8 = 3;
/// Without it, a member that returns from a partition forces an election, which would disturb the next round.
const PRE_VOTE: &str = "--pre-vote=true";

/// How the lab differs from the default. It applies to every round.
#[expect(clippy::struct_excessive_bools, reason = "they are independent options")]
pub(crate) struct LabConditions {
    pub(crate) binary: Option<PathBuf>,
    pub(crate) has_tls: bool,
    pub(crate) has_auth: bool,
    pub(crate) has_host_names: bool,
    /// Whether the service runs on the hosts of two copies, instead of the agent.
    pub(crate) has_copies: bool,
    /// For every member. They override the lab's own.
    pub(crate) flags: Vec<String>,
    pub(crate) forwards: Vec<Forward>,
}

pub(super) struct PrivateLab {
    pub(super) name: String,
    pub(super) client_port: ClientPort,
    /// Where the service can run. A single copy runs on the first.
    pub(super) hosts: Vec<ServiceHost>,
    pub(super) relays: Vec<Relay>,
    guard: Guard,
    /// Dropped after the guard has exited.
    lock: Option<OwnerLock>,
}

pub(crate) struct ServiceHost {
    /// The name of the lab's node.
    pub(crate) name: String,
    pub(crate) address: IpAddr,
    pub(crate) network: Network,
}

impl LabConditions {
    /// The node on which a single copy of the service runs.
    pub(crate) fn service_node(&self) -> String {
        self.service_roles()[0].to_string()
    }

    fn service_roles(&self) -> &'static [Role] {
        if self.has_copies { &[Role::Copy(1), Role::Copy(2)] } else { &[Role::Agent] }
    }

    pub(crate) fn member_names() -> Vec<String> {
        (1..=MEMBERS).map(|number| Role::Etcd(number).to_string()).collect()
    }

    /// Fails if etcd is missing or rejects a flag.
    pub(crate) fn etcd_version(&self) -> Result<Option<String>> {
        Ok(lab::find_etcd(self.binary.as_deref(), &self.flags)?.version)
    }
}

/// The labs of several jobs start at once, so each one's own check would still find enough space.
pub(crate) fn check_space_for_labs(count: usize) -> Result<()> {
    match lab::check_disk_space(count * usize::from(MEMBERS)) {
        Err(error) if count > 1 => bail!("{error:#}, or use fewer --jobs"),
        result => result,
    }
}

impl PrivateLab {
    pub(super) fn start(conditions: &LabConditions) -> Result<Self> {
        let name = format!("{PRIVATE_PREFIX}{:08x}", fastrand::u32(..));
        let client_port =
            ClientPort { tls: None, has_auth: conditions.has_auth, has_host_names: conditions.has_host_names };
        let layout = Layout { has_copies: conditions.has_copies, ..Layout::new(&name, MEMBERS, false)? };
        let hosts = conditions.service_roles().iter().map(|role| service_host(&layout, *role)).collect();
        let mut private = Self { name, client_port, hosts, relays: Vec::new(), guard: Guard::start()?, lock: None };
        private.guard.add(private.removal())?;
        private.lock = Some(OwnerLock::acquire(&private.name)?);

        let options = Options {
            layout,
            heartbeat: None,
            etcd: conditions.binary.clone(),
            etcd_flags: [vec![PRE_VOTE.into()], conditions.flags.clone()].concat(),
        };
        if conditions.has_tls {
            private.client_port.tls = Some(Certificates::issue(&options.layout)?);
        }

        let never = AtomicBool::new(false);
        let made = lab::up_with_flags(&options, &|member| private.client_port.flags(member), &never)?;
        for host in &private.hosts {
            for forward in &conditions.forwards {
                private.relays.push(Relay::start(forward, &NetNs::named(&host.network.netns)?)?);
            }
        }
        // The advice around the cause is for a lab that stays.
        wait_for_lab_with(&private.name, &private.client_port.access()?, &made, &never)
            .map_err(|error| made.check_members().err().unwrap_or(error))?;
        Ok(private)
    }

    /// The members among them have drill's certificate and password.
    pub(super) fn nodes(&self) -> Result<Vec<Node>> {
        let mut nodes = lab_nodes(Some(&self.name))?;
        for member in nodes.iter_mut().filter(|node| node.is_member()) {
            member.access = self.client_port.access()?;
        }
        Ok(nodes)
    }

    fn removal(&self) -> CleanupAction {
        CleanupAction::RemoveLab(self.name.clone())
    }
}

/// Many elections identify a candidate by its host name, so each copy has its own.
fn service_host(layout: &Layout, role: Role) -> ServiceHost {
    let lab::Node { name, netns, addresses, .. } = lab::Node::of(layout, role);
    let own_name = if role == Role::Agent { lab::host_name() } else { name.clone() };
    let hosts = layout.names_on(role, &own_name);
    ServiceHost { name, address: addresses[0], network: Network { netns, own_name, hosts } }
}

impl Drop for PrivateLab {
    /// After an error, the guard tries again and reports it.
    fn drop(&mut self) {
        if self.removal().execute(None, &CancelToken::new()).is_ok() {
            let _ = self.guard.done(&self.removal());
        }
    }
}
