//! The rounds of `--leads`, each of which runs two copies of the service. A new failure also needs its arm in
//! `pair/steps.rs`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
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
    pub(crate) const ALL: [Self; 6] = [
        Self::LeaderCutOff,
        Self::LeaderNoQuorum,
        Self::LeaderFrozen,
        Self::StandbyCutOff,
        Self::BothAlone,
        Self::LeaderBlips,
    ];

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|failure| failure.name().eq_ignore_ascii_case(name))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::LeaderCutOff => "leader-cut-off",
            Self::LeaderNoQuorum => "leader-no-quorum",
            Self::LeaderFrozen => "leader-frozen",
            Self::StandbyCutOff => "standby-cut-off",
            Self::BothAlone => "both-alone",
            Self::LeaderBlips => "leader-blips",
        }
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
