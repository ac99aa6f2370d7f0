//! The lab of one drill. Its own guard removes it even if drill is killed.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use anyhow::{Result, bail};

use super::client_port::ClientPort;
use super::forward::{Forward, Relay};
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{CleanupAction, Guard};
use crate::cluster::{Node, lab_nodes, wait_for_lab_with};
use crate::error::Usage;
use crate::lab::{self, Certificates, Layout, Options, OwnerLock, PRIVATE_PREFIX, Role};
use crate::linux::container::launch::Network;
use crate::linux::netns::NetNs;

const MEMBERS: u8 = 3;
/// Without it, a member that returns from a partition forces an election, which would disturb the next round.
const PRE_VOTE: &str = "--pre-vote=true";

/// How the lab differs from the default. It applies to every round.
pub(crate) struct LabConditions {
    pub(crate) binary: Option<PathBuf>,
    pub(crate) has_tls: bool,
    pub(crate) has_auth: bool,
    pub(crate) has_host_names: bool,
    /// For every member. They override the lab's own.
    pub(crate) flags: Vec<String>,
    pub(crate) forwards: Vec<Forward>,
}

pub(super) struct PrivateLab {
    pub(super) name: String,
    pub(super) version: Option<String>,
    pub(super) client_port: ClientPort,
    /// The service's namespace and host names.
    pub(super) network: Network,
    pub(super) relays: Vec<Relay>,
    guard: Guard,
    /// Dropped after the guard has exited.
    lock: Option<OwnerLock>,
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
        if conditions.flags.iter().any(|flag| flag.contains('\n')) {
            bail!(Usage("--etcd-flag must not contain a newline".into()));
        }

        let name = format!("{PRIVATE_PREFIX}{:08x}", fastrand::u32(..));
        let client_port =
            ClientPort { tls: None, has_auth: conditions.has_auth, has_host_names: conditions.has_host_names };
        let layout = Layout::new(&name, MEMBERS, false)?;
        let network = service_network(&layout);
        let mut private =
            Self { name, version: None, client_port, network, relays: Vec::new(), guard: Guard::start()?, lock: None };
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
        for forward in &conditions.forwards {
            private.relays.push(Relay::start(forward, &NetNs::named(&private.network.netns)?)?);
        }
        // The advice around the cause is for a lab that stays.
        wait_for_lab_with(&private.name, &private.client_port.access()?, &made, &never)
            .map_err(|error| made.check_members().err().unwrap_or(error))?;
        private.version = made.etcd.version;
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

fn service_network(layout: &Layout) -> Network {
    let own_name = lab::host_name();
    let hosts = layout.names_on(Role::Agent, &own_name);
    Network { netns: lab::Node::of(layout, Role::Agent).netns, own_name, hosts }
}

impl Drop for PrivateLab {
    /// After an error, the guard tries again and reports it.
    fn drop(&mut self) {
        if self.removal().execute(None, &CancelToken::new()).is_ok() {
            let _ = self.guard.done(&self.removal());
        }
    }
}
