//! A node as its source describes it.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use super::check::{Access, Check, Question, TlsFiles};
use super::kube::KubePod;
use super::server::{Server, SystemPorts};
use super::via::Via;
use crate::fault::joined;
use crate::fault::partition::shares::NodeFacts;
use crate::inject::{NetnsSelector, NetnsTarget};
use crate::lab;
use crate::linux::process::privilege::{Privilege, as_caller};

/// A member of the cluster, or one of its clients. The serialized fields are what a remote host needs for a health
/// check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Node {
    pub(crate) name: String,
    /// The Compose service or Kubernetes workload that it was found with. That name stands for all replicas.
    #[serde(skip)]
    pub(crate) group: Option<String>,
    /// `None` if the node is known only by its addresses.
    #[serde(skip)]
    pub(crate) location: Option<NodeLocation>,
    /// Set if the node comes from the Kubernetes API.
    #[serde(skip)]
    pub(crate) pod: Option<KubePod>,
    /// Where the other nodes reach it. If empty, the addresses are detected.
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) client_port: Option<u16>,
    pub(crate) peer_port: Option<u16>,
    pub(crate) port_origins: PortOrigins,
    /// Set when the node is resolved.
    #[serde(skip)]
    pub(crate) port_evidence: PortEvidence,
    /// The servers that its source shows it to run, whether or not it counts as a member.
    #[serde(skip)]
    pub(crate) servers: Vec<Server>,
    /// Overrides whether a node without a check is a client, or else a store or replica of the members.
    #[serde(skip)]
    pub(crate) is_client: Option<bool>,
    /// `None` if the node is not a member.
    pub(crate) check: Option<Check>,
    pub(crate) access: Access,
    /// Overrides what the check reports.
    #[serde(skip)]
    pub(crate) voter: Option<bool>,
    /// Set if the node comes from a cluster's own member list.
    #[serde(skip)]
    pub(crate) listing: Option<Listing>,
    #[serde(skip)]
    pub(crate) tls_files: TlsFiles,
    #[serde(skip)]
    pub(crate) commands: Commands,
    #[serde(skip)]
    pub(crate) log: Option<PathBuf>,
    /// The working directory of its commands.
    #[serde(skip)]
    pub(crate) directory: PathBuf,
    /// The file that defines it.
    #[serde(skip)]
    pub(crate) file: Option<PathBuf>,
    /// Whether its commands and files are used with the privileges of the user who called sudo.
    #[serde(skip)]
    pub(crate) as_caller: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum PortOrigin {
    /// Never replaced.
    #[default]
    User,
    /// The command or variables of a container.
    Settings,
    /// The default of the check.
    Default,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PortOrigins {
    pub(crate) client: PortOrigin,
    pub(crate) peer: PortOrigin,
}

/// What the listening sockets of a member show, besides its ports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PortEvidence {
    /// Why the client port may not be the member's, so that its response proves nothing.
    pub(crate) uncertain_port: Option<String>,
    pub(crate) is_peer_port_guessed: bool,
    /// Whether a listening process is recognized as the member's server.
    pub(crate) has_server: bool,
    /// The address of a client port that is open only on loopback.
    pub(crate) client_loopback: Option<IpAddr>,
    /// On the host network, the address to which the peer port is bound.
    pub(crate) peer_address: Option<IpAddr>,
    /// On the host network, the address to which both ports are bound.
    pub(crate) address: Option<IpAddr>,
}

/// A node's entry in the member list of a running cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Listing {
    /// A response with another id is from another member.
    pub(crate) id: String,
    /// A member that lost its data may start a new cluster under its old id.
    pub(crate) cluster_id: Option<String>,
    pub(crate) client_addresses: Vec<SocketAddr>,
    pub(crate) peer_addresses: Vec<SocketAddr>,
    /// Whether the member advertises only a local client URL, and may not listen at `client_addresses`.
    pub(crate) is_guessed: bool,
    /// Why an advertised URL could not be resolved.
    pub(crate) error: Option<String>,
}

/// Shell commands that cause and undo real failures. They run where playdead runs, or on the host of a `via` node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub(crate) struct Commands {
    pub(crate) kill: Option<String>,
    pub(crate) stop: Option<String>,
    pub(crate) start: Option<String>,
    pub(crate) pause: Option<String>,
    pub(crate) resume: Option<String>,
    pub(crate) unplug: Option<String>,
    pub(crate) plug: Option<String>,
}

/// How a node's network namespace is found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum NodeLocation {
    Local(NetnsSelector),
    /// A lab node, as `NODE` or `LAB/NODE`.
    Lab(String),
    /// The namespace in which a remote session starts. A session must never accept this command from its caller.
    #[serde(skip)]
    Via(Via),
}

impl NodeLocation {
    /// The name for `ip netns`, if there is one.
    pub(crate) fn netns_name(&self) -> Option<String> {
        match self {
            Self::Local(NetnsSelector::NetNs(name)) => Some(name.clone()),
            Self::Lab(name) => Some(name.replace('/', "-")),
            Self::Local(_) | Self::Via(_) => None,
        }
    }

    pub(crate) fn open(&self) -> Result<NetnsTarget> {
        match self {
            Self::Local(selector) => selector.open(),
            Self::Lab(name) => {
                Ok(NetnsTarget { label: name.replace('/', "-"), ..NetnsTarget::named(&lab::node(None, name)?.netns)? })
            }
            Self::Via(via) => bail!("not supported on a remote node ({via})"),
        }
    }
}

impl Node {
    /// A node with the default ports of its check.
    pub(crate) fn new(name: String, location: Option<NodeLocation>, check: Option<Check>) -> Self {
        let mut node = Self { name, location, ..Self::default() };
        node.set_check(check, None);
        node
    }

    /// Also sets the ports, unless the node has this check already and `client_port` is `None`.
    pub(super) fn set_check(&mut self, check: Option<Check>, client_port: Option<u16>) {
        if check == self.check && client_port.is_none() {
            return;
        }
        let ports = check.as_ref().map_or_default(|check| check.driver().default_ports());
        let origin = |default: Option<u16>| if default.is_some() { PortOrigin::Default } else { PortOrigin::User };
        if check != self.check {
            self.check = check;
            self.peer_port = ports.peer;
            self.port_origins.peer = origin(ports.peer);
        }
        self.client_port = client_port.or(ports.client);
        self.port_origins.client = origin(ports.client.filter(|_| client_port.is_none()));
        // Patroni and Redis Sentinel use one port for clients and peers.
        if ports.peer.is_some() && ports.peer == ports.client {
            self.peer_port = self.client_port;
            self.port_origins.peer = self.port_origins.client;
        }
    }

    /// Replaces default ports by those in the settings of a container.
    pub(super) fn declare_ports(&mut self, ports: SystemPorts) {
        if ports.client.is_some() {
            self.client_port = ports.client;
            self.port_origins.client = PortOrigin::Settings;
        }
        if ports.peer.is_some() {
            self.peer_port = ports.peer;
            self.port_origins.peer = PortOrigin::Settings;
        }
    }

    /// Whether it is a member with a port that evidence may replace.
    pub(crate) fn has_detectable_ports(&self) -> bool {
        self.is_member() && self.port_origins != PortOrigins::default()
    }

    pub(crate) fn is_member(&self) -> bool {
        self.check.is_some()
    }

    pub(crate) fn can_answer(&self, question: Question) -> bool {
        self.check.as_ref().is_some_and(|check| check.can_answer(question))
    }

    /// Rejects a question that the node's check can never answer.
    pub(crate) fn require(&self, question: Question) -> Result<(), String> {
        let subject = match question {
            Question::Quorum => "a quorum",
            Question::Leader => "the leader",
            Question::Voter => "voting members",
        };
        if self.can_answer(question) {
            Ok(())
        } else {
            Err(format!("the health check of node {} cannot detect {subject}", self.name))
        }
    }

    pub(crate) fn check_command(&self) -> Option<&str> {
        if let Some(Check::Command(command)) = &self.check { Some(command) } else { None }
    }

    pub(crate) fn container(&self) -> Option<&str> {
        if let Some(NodeLocation::Local(NetnsSelector::Container(name))) = &self.location { Some(name) } else { None }
    }

    pub(crate) fn via(&self) -> Option<&Via> {
        if let Some(NodeLocation::Via(via)) = &self.location { Some(via) } else { None }
    }

    /// Whether it has a namespace on this host.
    pub(crate) fn is_local(&self) -> bool {
        self.location.is_some() && self.via().is_none()
    }

    /// Whether a lookup shows if the node is running, and notices a new address. A failed login through `via` does not.
    pub(crate) fn is_tracked(&self) -> bool {
        self.via().is_none() || self.pod.is_some()
    }

    pub(crate) fn require_location(&self) -> Result<&NodeLocation> {
        self.location.as_ref().with_context(|| {
            format!("node {} has only addresses; set one of netns, pid, container, pod, node or via", self.name)
        })
    }

    /// Adds the node's definition to what was found in its namespace.
    pub(crate) fn facts(&self, found: NodeFacts) -> NodeFacts {
        let declared_in = self.file.as_ref().map(|file| file.display().to_string());
        NodeFacts {
            name: self.name.clone(),
            declared: self.addresses.clone(),
            declared_in,
            ports: self.ports(),
            ..found
        }
    }

    pub(crate) fn ports(&self) -> Vec<u16> {
        let mut ports: Vec<_> = self.client_port.into_iter().chain(self.peer_port).collect();
        ports.dedup();
        ports
    }

    pub(crate) fn client_addresses(&self) -> Vec<SocketAddr> {
        self.listing.as_ref().map_or_else(|| self.at(self.client_port), |listing| listing.client_addresses.clone())
    }

    pub(super) fn peer_addresses(&self) -> Vec<SocketAddr> {
        if let Some(bound) = self.port_evidence.peer_address.zip(self.peer_port) {
            return vec![bound.into()];
        }
        self.listing.as_ref().map_or_else(|| self.at(self.peer_port), |listing| listing.peer_addresses.clone())
    }

    fn at(&self, port: Option<u16>) -> Vec<SocketAddr> {
        self.addresses.iter().filter_map(|address| Some(SocketAddr::new(*address, port?))).collect()
    }

    /// The privileges of the node's commands.
    pub(super) fn privilege(&self) -> Result<Privilege> {
        Privilege::of_caller_if(self.as_caller)
    }

    /// Runs `open` with the privileges that apply to the node's files.
    pub(crate) fn open_files<T: Send>(&self, open: impl FnOnce() -> T + Send) -> Result<T> {
        if self.as_caller { as_caller(open) } else { Ok(open()) }
    }

    /// Returns `access` with the TLS files and the credentials loaded.
    pub(super) fn load_access(&self) -> Result<Access> {
        let mut access = self.access.clone();
        if access.tls.is_none() {
            access.tls = self.open_files(|| self.tls_files.read())??;
        }
        access.credentials = access.credentials.or_else(|| self.check.as_ref()?.driver().credentials_from_env());
        Ok(access)
    }
}

pub(crate) fn by_name<'a>(nodes: &'a [Node], name: &str) -> Result<&'a Node, String> {
    nodes.iter().find(|node| node.name == name).ok_or_else(|| {
        let names = joined(nodes.iter().map(|node| &node.name), ", ");
        format!("unknown node {name:?}; nodes: {names}")
    })
}

pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.is_empty() || name.starts_with('-') || !name.chars().all(is_plain) {
        return Err(format!("invalid node name {name:?}; use letters, digits, '-', '_' and '.', with no leading '-'"));
    }
    if ["leader", "a-follower", "itself"].contains(&name) {
        return Err(format!("node name {name:?} is reserved; choose another name"));
    }
    Ok(())
}
