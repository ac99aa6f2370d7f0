//! The list of health checks.

use serde::{Deserialize, Serialize};

use super::driver::{Driver, Question};
use super::evidence::Evidence;
use super::{consul, etcd, http, nats, presets, sentinel, tcp, zookeeper};

/// The `check` of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Check {
    Etcd,
    Zookeeper,
    Consul,
    Cockroachdb,
    Patroni,
    Nats,
    RedisSentinel,
    Tcp,
    Http(http::Paths),
    /// A shell command that succeeds if there is a quorum. Liveness is checked as for `Tcp`.
    Command(String),
}

impl Check {
    pub(crate) fn driver(&self) -> &dyn Driver {
        match self {
            Self::Etcd => &etcd::Etcd,
            Self::Zookeeper => &zookeeper::Zookeeper,
            Self::Consul => &consul::Consul,
            Self::Cockroachdb => &presets::COCKROACHDB,
            Self::Patroni => &presets::PATRONI,
            Self::Nats => &nats::Nats,
            Self::RedisSentinel => &sentinel::Sentinel,
            Self::Tcp | Self::Command(_) => &tcp::Tcp,
            Self::Http(paths) => paths,
        }
    }

    /// The evidence that the check gives if it is asked for `wanted`.
    pub(crate) fn evidence(&self, wanted: Evidence) -> Evidence {
        match self {
            Self::Etcd | Self::Consul | Self::RedisSentinel | Self::Command(_) => wanted,
            Self::Zookeeper | Self::Cockroachdb | Self::Patroni | Self::Nats | Self::Tcp => Evidence::Passive,
            // What a request for the user's path does is unknown.
            Self::Http(_) => Evidence::Active,
        }
    }

    pub(crate) fn can_answer(&self, question: Question) -> bool {
        matches!((self, question), (Self::Command(_), Question::Quorum)) || self.driver().can_answer(question)
    }
}
