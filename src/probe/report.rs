//! The observations of all probes, and their verdict.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::fault::symptoms::observation::{Observation, Probe};
use crate::fault::symptoms::signature::Expect;
use crate::fault::symptoms::verdict::{Check, Verdict, judge};

/// After this long without ICMP errors, a host can receive a full burst of six again (`XRLIM_BURST_FACTOR`,
/// `icmp_ratelimit`).
const ICMP_REST: Duration = Duration::from_secs(6);
/// The version of the JSON document. It increases when a field is removed or changes its meaning.
const FORMAT: &str = "playdead-probe/1";

/// The result of `playdead probe`, and its JSON document. Times are milliseconds since time zero: the start of the
/// command that causes the failure, or else of the probes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    format: String,
    timeout_ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) command: Option<Ran>,
    pub(crate) observations: Vec<Observation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) verdict: Option<Verdict>,
}

/// The command that caused the failure. It started at time zero.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ran {
    pub(crate) argv: Vec<String>,
    pub(crate) ended_ms: f64,
    pub(crate) exit_code: u8,
}

impl Report {
    /// Creates a report, with a verdict if there is an expectation.
    pub(crate) fn new(
        timeout: Duration,
        expect: Option<Expect>,
        command: Option<Ran>,
        observations: Vec<Observation>,
    ) -> Self {
        let verdict = expect.map(|expect| judge(expect, &observations));
        Self { format: FORMAT.into(), timeout_ms: timeout.as_secs_f64() * 1e3, command, observations, verdict }
    }

    /// Why the verdict is inconclusive, if it is.
    pub(crate) fn inconclusive(&self) -> Option<&str> {
        self.verdict.as_ref()?.inconclusive.as_deref()
    }

    /// Whether there is a verdict, and it is neither met nor inconclusive.
    pub(crate) fn is_mismatch(&self) -> bool {
        self.verdict.as_ref().is_some_and(|verdict| !verdict.met && verdict.inconclusive.is_none())
    }

    /// Returns the delay before a retry, if other clients may have caused the mismatch. A neighbour lookup that another
    /// client started fails early, which looks like a router's rejection. Another client may also have used up the ICMP
    /// rate limit.
    pub(crate) fn look_again_after(&self) -> Option<Duration> {
        let verdict = self.verdict.as_ref().filter(|verdict| verdict.differing().next().is_some())?;
        if verdict.expect == Expect::DeadHost {
            let is_early = |check: &Check| check.note.is_some() && check.seen.starts_with("EHOSTUNREACH");
            let has_failed_early = verdict.differing().any(is_early);
            return has_failed_early.then_some(Duration::ZERO);
        }
        let by_icmp = |check: &Check| {
            matches!(verdict.expect, Expect::Unreachable(_)) || matches!(check.probe, Probe::Udp | Probe::UdpRecverr)
        };
        let may_be_rate_limited = verdict.differing().all(|check| by_icmp(check) && check.seen == "silence");
        may_be_rate_limited.then_some(ICMP_REST)
    }
}
