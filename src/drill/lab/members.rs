//! Starts the etcd cluster of a private lab.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::{Context, Result, bail, ensure};

use super::client_port::ClientPort;
use super::forward::Forward;
use super::private::PrivateLab;
use crate::cleanup::cancel::CancelToken;
use crate::cluster::{Node, lab_nodes, wait_for_members};
use crate::lab::{self, Certificates, Options, Role};

const MEMBERS: u8 = 3;
/// Without it, a member that returns from a partition forces an election, which would disturb the next round.
const PRE_VOTE: &str = "--pre-vote=true";

/// How the lab differs from the default. It applies to every round.
#[derive(Clone)]
pub(crate) struct LabConditions {
    pub(crate) binary: Option<PathBuf>,
    pub(crate) has_tls: bool,
    pub(crate) has_auth: bool,
    pub(crate) has_host_names: bool,
    /// For every member. They override the lab's own.
    pub(crate) flags: Vec<String>,
    pub(crate) forwards: Vec<Forward>,
}

pub(super) struct PrivateCluster {
    pub(super) lab: Arc<PrivateLab>,
    pub(super) client_port: ClientPort,
}

impl LabConditions {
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

/// For how many more labs the disk has space. `None` if it reports no size.
pub(crate) fn labs_that_fit() -> Option<u64> {
    Some(lab::members_that_fit()? / u64::from(MEMBERS))
}

impl PrivateCluster {
    pub(super) fn start(conditions: &LabConditions, copies: u8, cancel: &CancelToken) -> Result<Self> {
        let mut private = PrivateLab::reserve(MEMBERS, copies)?;
        let options = Options {
            layout: private.layout.clone(),
            heartbeat: None,
            etcd: conditions.binary.clone(),
            etcd_flags: [vec![PRE_VOTE.into()], conditions.flags.clone()].concat(),
        };
        let mut client_port =
            ClientPort { tls: None, has_auth: conditions.has_auth, has_host_names: conditions.has_host_names };
        if conditions.has_tls {
            client_port.tls = Some(Certificates::issue(&options.layout)?);
        }

        let made = lab::up_with_flags(&options, &|member| client_port.flags(member), &AtomicBool::new(false))?;
        private.start_relays(&conditions.forwards)?;
        let healthy = wait_for_members(private.name(), &client_port.access()?, &made, || cancel.is_cancelled());
        ensure!(!cancel.is_cancelled(), "interrupted by a signal");
        healthy.context("the private cluster did not start")?;
        Ok(Self { lab: Arc::new(private), client_port })
    }

    /// Fails if a member has exited, or the disk is full.
    pub(super) fn require_intact(&self) -> Result<()> {
        let members = (1..=MEMBERS).map(|number| lab::Node::of(&self.lab.layout, Role::Etcd(number)));
        let problems = members.map(|member| lab::require_running(&member)).chain([lab::require_free_space()]);
        let problems: Vec<_> = problems.filter_map(Result::err).map(|error| format!("{error:#}")).collect();
        ensure!(problems.is_empty(), problems.join("; "));
        Ok(())
    }

    /// The members among them have drill's certificate and password.
    pub(super) fn nodes(&self) -> Result<Vec<Node>> {
        let mut nodes = lab_nodes(Some(self.lab.name()))?;
        for member in nodes.iter_mut().filter(|node| node.is_member()) {
            member.access = self.client_port.access()?;
        }
        Ok(nodes)
    }
}
