//! How a round of `drill --etcd` has ended. `wording` gives each outcome its result, code and prose.

mod conclusion;
mod wording;

use std::net::SocketAddr;
use std::time::Duration;

use derive_more::Display;
use serde::{Deserialize, Serialize, Serializer};
use serde_with::SerializeDisplay;

pub(crate) use self::conclusion::{
    Conclusion, NO_CONNECTION, PAUSED, TWO_LEADERS, failed, nonzero_seconds, passed, seconds, server_down, untested,
    untested_by_client,
};
use super::RoundResult;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) enum Outcome {
    /// The round without a fault.
    #[default]
    Worked,
    FailedOver(Duration),
    /// With its longest gap.
    KeptWorking(Duration),
    WorkedOffline,
    Recovered(Duration),
    Started(Duration),
    /// The service has exited when it was allowed to, and worked afterwards.
    Restarted {
        is_start: bool,
    },
    /// The service works after this many brief failures.
    Endured(usize),

    Exited {
        when: Moment,
        exit: String,
    },
    CheckFailed {
        when: Moment,
        check: CheckKind,
        message: String,
        has_lost_keys: bool,
    },
    /// The service has broken a rule under the failure. `stuck` describes what was waiting.
    Disrupted {
        breach: Breach,
        limit: Duration,
        cause: Cause,
        late_failover: Option<Duration>,
        stuck: Option<String>,
    },
    NotRecovered {
        lapse: Lapse,
        limit: Duration,
        cause: Cause,
    },
    /// The service broke between an earlier round and this round's failure.
    LateDamage {
        round: &'static str,
        damage: String,
    },
    /// The service broke in or after the last of these brief failures.
    WornOut {
        failures: Vec<&'static str>,
        damage: String,
    },

    /// The fault ended early or lost the service, or the service's output may have been misread.
    Inconclusive {
        reasons: Vec<String>,
        hint: Option<String>,
    },
    /// With what the health checks have found instead.
    NotConfirmed(String),
    /// A step on etcd's data has failed with this error.
    NotStaged(String),
    UnknownAddress(SocketAddr),
    NotAffected {
        has_worked: bool,
    },
    /// The same for a working service, if another member's turn tests the round.
    NotUsed,
    /// `in-a-row` has ended at a failure whose own round has not passed either.
    FailsAlone(&'static str),
    /// The round would erase the data of the member that this describes.
    VolatileData(String),
    Cached(CacheSign),
    /// `None` on a cluster whose counts include other clients.
    WatchesMissing(Option<Shortage>),
    /// The watches are open, but etcd has sent them nothing since a compaction or a restore.
    NoEvents,
    /// The service has not replaced a watch that etcd cancelled after a compaction.
    WatchCancelled,
    /// The service works again, but the requests would not notice if it had missed changes.
    CatchUpUnproven,
    /// The same if no request could notice that, because the service watches only the keys that it writes itself.
    WatchesOwnKeys,
    /// After its start, the service has shown only the values that were written later.
    MissedFirstWrite,
    /// The service has passed `long-outage` without having to register again. Only the gate gives this outcome.
    LongLease,
    KeysMissing(Shortage),
    /// For how long a connect to the failed member has waited.
    EndlessConnect(Duration),
    CheckNotRun(CheckKind),
    /// For how long drill itself was paused.
    Paused(Duration),
    /// For how long the service has waited for a core.
    Starved(Duration),
    /// With the reason why jobs could have answered for each other.
    SharedFile(String),
    /// A member of the private cluster has exited unasked, or its disk is full.
    BrokenLab(String),

    // These rounds have not reached their failure.
    Unavailable(String),
    LeaderIsLocal(String),
    Unhealthy(String),
    Unsteady {
        last_error: String,
    },
    EtcdUnused {
        window: Duration,
        contacts: Option<String>,
    },
    ServiceDown {
        since: &'static str,
        was_restarted: bool,
        error: String,
    },
    /// The service does not work a second time, even without a fault.
    StartsOnlyOnce(String),
    /// The same for a service that runs and watches etcd again, so that its start script is not to blame.
    BrokenAfterRestart(String),
    /// drill could not end all processes and containers of the service.
    NotStopped(String),
    /// In every start, the service has worked without contacting this failed member.
    NeverTried(String),
    /// An earlier round has ended with `ServiceDown`.
    NotRun,

    /// What the judge of two copies has found. Such a round can also end as `Paused`, `Inconclusive` or `Unhealthy`.
    OfPair(Conclusion),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CheckKind {
    #[serde(rename = "--always")]
    Always,
    #[serde(rename = "--when-alone")]
    WhenAlone,
}

#[derive(Debug, Clone, Copy, PartialEq, Display)]
pub(crate) enum Moment {
    #[display("{} into the failure", seconds(*_0))]
    IntoFailure(Duration),
    #[display("{} after the heal", seconds(*_0))]
    AfterHeal(Duration),
}

/// Times count from the start of the failure.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Breach {
    Gap(Duration),
    LateError { after: Duration, message: String, keeps_returning: bool },
    LongWaits { count: usize, threshold: Duration, last_end: Duration },
    Stuck,
}

/// What was wrong after the heal.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Lapse {
    NotWorking { after: Duration, last_success: Option<Duration>, last_error: Option<String> },
    Gap { length: Duration, limit: Duration },
    NoData { limit: Duration },
    Stuck(String),
}

/// What the service's traffic suggests about a failed round. It selects the hint, and never the result.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Cause {
    /// It kept using a member that answers but has no quorum.
    IgnoresLeader {
        uses_v2: bool,
    },
    /// It kept a silent connection, and sent no ping on it.
    NoTimeout {
        uses_v2: bool,
    },
    /// It sent an HTTP/2 ping on a silent connection, but did not give it up in time.
    SlowKeepalive,
    /// It uses other members, but keeps trying the failed one.
    KeepsTrying,
    /// It contacts no member at all.
    Silent,
    /// It tried no other member, although it used these until they failed in earlier rounds.
    NotReturned(Vec<String>),
    /// At least a part of it kept trying only the failed member.
    Pinned,
    /// It tried other members, or tried to reconnect, but too late.
    Slow,
    /// It reached a healthy member, and still did not work.
    NotCaughtUp,
    // These follow from what is special about the round.
    GracefulStop,
    Compacted,
    Restored,
    NeedsFirstMember,
    NeedsEtcdToStart,
}

/// Why the successes under a failure may have come from a cache.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum CacheSign {
    /// The longest time without data from a healthy member.
    NoData(Duration),
    NotMoved,
    /// The name of a process that got no such data.
    LeftBehind(String),
}

/// One of etcd's counts has stayed below its value without a fault.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Shortage {
    pub(crate) found: u64,
    pub(crate) expected: u64,
    pub(crate) length: Duration,
}

/// What a user should know about a round, whatever its result.
#[derive(Debug, Clone, PartialEq, SerializeDisplay)]
pub(crate) enum Note {
    Flood {
        per_second: u64,
    },
    /// The ID and the TTL of each lease that drill has not ended.
    LongLeases(Vec<(String, Duration)>),
    /// In percent of one core, including the time spent waiting for one.
    Spins {
        percent: u64,
        usual_percent: u64,
    },
    Grows {
        added_mib: u64,
        usual_mib: u64,
    },
    HiddenV2Keys,
    TokenRejected,
    /// This copy has exited, and drill has killed the rest of it.
    LeftProcesses(String),
    /// For how long the frozen leader still said yes after it had resumed.
    LedAfterResume {
        copy: String,
        length: Duration,
    },
}

impl CheckKind {
    pub(crate) fn option(self) -> &'static str {
        match self {
            Self::Always => "--always",
            Self::WhenAlone => "--when-alone",
        }
    }
}

impl Outcome {
    pub(crate) fn result(&self) -> RoundResult {
        self.conclude("").result
    }

    pub(crate) fn code(&self) -> &'static str {
        self.conclude("").code
    }
}

impl Serialize for Outcome {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.code())
    }
}
