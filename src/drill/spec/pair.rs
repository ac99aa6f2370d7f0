//! The rounds of `--leads`, each of which runs two copies of the service. A new failure also needs its arm in
//! `pair/steps.rs`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use strum::{EnumIter, IntoEnumIterator, IntoStaticStr};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, EnumIter)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum PairFailure {
    #[default]
    LeaderCutOff,
    LeaderNoQuorum,
    LeaderFrozen,
    StandbyCutOff,
    BothAlone,
    LeaderBlips,
}

#[derive(Debug, Clone)]
pub(crate) struct PairOptions {
    pub(crate) rounds: Vec<PairFailure>,
    pub(crate) leads: String,
    pub(crate) ready: Option<String>,
    pub(crate) ready_within: Duration,
    /// Replaces the TTL of the copies' leases.
    pub(crate) ttl: Option<Duration>,
}

impl PairFailure {
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::iter().find(|failure| failure.name().eq_ignore_ascii_case(name))
    }

    pub(crate) fn name(self) -> &'static str {
        self.into()
    }

    pub(crate) fn help(self) -> &'static str {
        match self {
            Self::LeaderCutOff => "the leader silently loses etcd and the other copy",
            Self::LeaderNoQuorum => "the leader can reach only one member, which has no quorum",
            Self::LeaderFrozen => "the leader is frozen until the standby has taken over",
            Self::StandbyCutOff => "the standby loses etcd for longer than its lease",
            Self::BothAlone => "etcd is really down for two TTLs and 5s",
            Self::LeaderBlips => "every member refuses the leader for 0.2s of every 2.8s",
        }
    }
}
