//! Compares observations with the expected symptoms, and lists other states that would also explain them.

use std::fmt::Write;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::expect::Expect;
use super::observation::{Observation, Outcome, Probe, QueuedError};
use super::signature::{allowed, no_neighbour};
use crate::fault::kind::code::Code;

/// The result of checking one observation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Check {
    /// The probed address.
    pub target: SocketAddr,
    /// The probe that ran.
    pub probe: Probe,
    /// Whether the observation is as expected. `None` if the probe could not run.
    pub agrees: Option<bool>,
    /// A description of the observation.
    pub seen: String,
    /// The allowed outcomes.
    pub allowed: Vec<String>,
    /// A caveat or a likely explanation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// Another state that is consistent with the observations.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Alternative {
    /// The other state.
    pub expect: Expect,
    /// The probes that would distinguish it from the expected state. Empty if none can.
    pub told_by: Vec<Probe>,
}

/// Whether a peer is in the expected state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Verdict {
    /// What was expected.
    pub expect: Expect,
    /// True if at least one probe ran, all that ran agree, and the verdict is not inconclusive.
    pub met: bool,
    /// Which evidence is missing, although all probes that ran agree.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inconclusive: Option<String>,
    /// The other states that would give the same observations.
    pub also_fits: Vec<Alternative>,
    /// One check per observation, in the given order.
    pub checks: Vec<Check>,
}

impl Verdict {
    /// Returns the checks that failed.
    pub fn differing(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.agrees == Some(false))
    }
}

/// Compares the observations with the symptoms of the expected state.
pub fn judge(expect: Expect, seen: &[Observation]) -> Verdict {
    let checks = checked(expect, seen);
    let others = expect.others().into_iter().filter(|other| met(&checked(*other, seen)));
    let also_fits = others.map(|other| Alternative { expect: other, told_by: told_by(expect, other, seen) }).collect();

    let agrees = met(&checks);
    let mut inconclusive = None;
    if agrees {
        inconclusive = seen.chunk_by(|a, b| a.target == b.target).find_map(|seen| missing_evidence(expect, seen));
    }
    Verdict { expect, met: agrees && inconclusive.is_none(), inconclusive, also_fits, checks }
}

/// Explains why the matching observations of one address do not prove the expected state. A probe that the user left
/// out is not missing.
fn missing_evidence(expect: Expect, seen: &[Observation]) -> Option<String> {
    let fits = |other: Expect| met(&checked(other, seen));
    // No connection can be opened in advance to a peer that has already failed. Only a reboot has no other symptom.
    let is_needed = |observation: &&Observation| !observation.probe.opens_before() || expect == Expect::Rebooted;
    for observation in seen.iter().filter(is_needed) {
        let Observation { outcome: Outcome::Untried { why }, probe, target, .. } = observation else { continue };
        let mut others = expect.others().into_iter();
        if let Some(other) = others.find(|other| fits(*other) && distinguishes(*probe, expect, *other, is_v6(*target)))
        {
            return Some(format!("the results also match {other}, and the {probe} probe could not run ({why})"));
        }
    }
    None
}

fn checked(expect: Expect, seen: &[Observation]) -> Vec<Check> {
    seen.iter().map(|observation| check(expect, observation)).collect()
}

fn met(checks: &[Check]) -> bool {
    let made = checks.iter().any(|check| check.agrees.is_some());
    made && checks.iter().all(|check| check.agrees != Some(false))
}

/// Returns the probes that did not run and for which the two states have no outcome in common.
fn told_by(one: Expect, other: Expect, seen: &[Observation]) -> Vec<Probe> {
    let v6 = seen.first().is_some_and(|observation| is_v6(observation.target));
    let made = |probe: Probe| seen.iter().any(|observation| observation.probe == probe);
    Probe::ALL.into_iter().filter(|probe| !made(*probe) && distinguishes(*probe, one, other, v6)).collect()
}

fn distinguishes(probe: Probe, one: Expect, other: Expect, v6: bool) -> bool {
    let theirs = allowed(other, probe, v6);
    allowed(one, probe, v6).iter().all(|outcome| !theirs.contains(outcome))
}

fn check(expect: Expect, seen: &Observation) -> Check {
    let allowed = allowed(expect, seen.probe, is_v6(seen.target));
    let agrees = match seen.outcome {
        Outcome::Untried { .. } => None,
        // An error on an established connection must not count as a failure to connect.
        Outcome::Errno { .. } if seen.probe == Probe::Connect && seen.connected_ms().is_some() => Some(false),
        _ if closed_before_request(seen) => Some(false),
        _ => Some(allowed.contains(&seen.outcome) && errors_agree(expect, seen) && is_timely(expect, seen)),
    };
    Check {
        target: seen.target,
        probe: seen.probe,
        agrees,
        seen: described(expect, seen),
        allowed: allowed.iter().map(Outcome::to_string).collect(),
        note: note(expect, seen),
    }
}

/// A server that turns clients away sends a greeting and closes the connection without reading.
fn closed_before_request(seen: &Observation) -> bool {
    seen.probe == Probe::Connect && seen.outcome == Outcome::EndOfFile && seen.sent == 0
}

/// Describes the observation, including the timing or ICMP error if that is what differs.
fn described(expect: Expect, seen: &Observation) -> String {
    let mut text = seen.summary();
    if closed_before_request(seen) {
        text.push_str(" before the request");
    }
    if !is_timely(expect, seen) {
        let _ = write!(text, " after {:.1} ms", seen.took_ms);
    }
    for error in seen.errors.iter().filter(|error| !error_agrees(expect, seen, error)).take(1) {
        let from = error.from.map_or(String::new(), |from| format!(" from {from}"));
        let _ = write!(text, ", {} type {} code {}{from}", error.origin, error.kind, error.code);
    }
    text
}

/// Several ICMP codes share an errno, and a router's rejection can have the errno of a closed port. The error queue
/// distinguishes them.
fn errors_agree(expect: Expect, seen: &Observation) -> bool {
    seen.errors.iter().all(|error| error_agrees(expect, seen, error))
}

fn error_agrees(expect: Expect, seen: &Observation, error: &QueuedError) -> bool {
    let remote = error.origin.starts_with("icmp");
    match expect {
        Expect::Unreachable(Some(code)) if remote => code.icmp(is_v6(seen.target)).contains(&(error.kind, error.code)),
        Expect::DeadProcess if remote => {
            error.from.is_none_or(|from| from.to_canonical() == seen.target.ip().to_canonical())
        }
        _ => true,
    }
}

/// A router reports an unreachable host at once, and again for each retransmission. The local kernel does so only after
/// three neighbour solicitations, one second apart. Another program's packet may have started that lookup earlier.
const ROUTER_MS: f64 = 200.0;
const NEIGHBOUR_MS: f64 = 1900.0;

/// Whether "host unreachable", which two kinds share, arrived at the right time for the expected kind.
fn is_timely(expect: Expect, seen: &Observation) -> bool {
    if !is_host_unreachable(seen) {
        return true;
    }
    match expect {
        // After a router's error, an open connection is ended by one of its own timers.
        Expect::DeadHost if seen.probe.opens_before() => seen.took_ms >= NEIGHBOUR_MS,
        Expect::DeadHost => seen.took_ms >= ROUTER_MS,
        Expect::Unreachable(_) if !seen.probe.opens_before() => seen.took_ms < NEIGHBOUR_MS,
        _ => true,
    }
}

fn is_host_unreachable(seen: &Observation) -> bool {
    let packets = Code::Host.icmp(is_v6(seen.target));
    match &seen.outcome {
        Outcome::Errno { .. } => seen.outcome == no_neighbour(),
        Outcome::IcmpError { kind, code } => packets.contains(&(*kind, *code)),
        _ => false,
    }
}

/// An IPv6 socket uses IPv4 for an IPv4-mapped address.
fn is_v6(target: SocketAddr) -> bool {
    matches!(target, SocketAddr::V6(address) if address.ip().to_ipv4_mapped().is_none())
}

fn note(expect: Expect, seen: &Observation) -> Option<String> {
    if let Outcome::Untried { why } = &seen.outcome {
        return Some(why.clone());
    }
    caveat(expect, seen).map(str::to_owned)
}

fn caveat(expect: Expect, seen: &Observation) -> Option<&'static str> {
    Some(match (expect, seen.probe, &seen.outcome) {
        (_, Probe::Udp | Probe::UdpRecverr | Probe::Ping, Outcome::Errno { errno })
            if matches!(errno.as_str(), "EPERM" | "ENOBUFS") =>
        {
            "the sender's own namespace dropped the packet; a failed peer never causes this error"
        }
        (
            Expect::Alive | Expect::Rebooted | Expect::HungProcess,
            Probe::Connect | Probe::Writing,
            Outcome::Acknowledged,
        ) => "the process may be hung or may be ignoring this request; use --request to send one that it answers",
        (Expect::Alive | Expect::Rebooted | Expect::HungProcess, Probe::Connect, Outcome::Connected) => {
            "no request was sent, so this probe cannot detect a hung process"
        }
        (Expect::Alive | Expect::Rebooted, Probe::Udp | Probe::UdpRecverr, Outcome::Silence) => {
            "expected only if a UDP listener ignored the probe or the peer hit its ICMP rate limit (1 per \
             second, burst of 6)"
        }
        (Expect::DeadProcess | Expect::Unreachable(_), Probe::Udp | Probe::UdpRecverr, Outcome::Silence) => {
            "the peer may have hit its ICMP rate limit (1 per second, burst of 6); retry or raise --timeout"
        }
        (Expect::DeadProcess, Probe::Connect, Outcome::Errno { errno }) if errno == "ECONNRESET" => {
            "the process was probably still exiting (`kill` does not wait); retry in a moment"
        }
        (Expect::DeadProcess, _, _) if !errors_agree(expect, seen) => {
            "the ICMP error did not come from the peer, which suggests that a router rejected the packet"
        }
        (Expect::DeadHost, _, _) if is_host_unreachable(seen) && !is_timely(expect, seen) => {
            "error came too early for a dead host (neighbour lookup takes up to 3 s); a router sent it, or a \
             lookup was already in progress; retry to confirm"
        }
        (Expect::Unreachable(_), _, _) if is_host_unreachable(seen) && !is_timely(expect, seen) => {
            "error came too late for a router; a neighbour lookup timed out, or the router hit its ICMP rate \
             limit; retry to confirm"
        }
        (Expect::Hush, Probe::Keepalive, Outcome::Silence) => {
            "the peer's kernel acknowledges keepalives until it stops retransmitting the killed process's FIN"
        }
        (Expect::DeadProcess, Probe::Idle, Outcome::Errno { .. }) => {
            "RST instead of FIN is expected if the process had unread data or had not accepted the connection"
        }
        (Expect::Rebooted, Probe::Idle, Outcome::Silence) => {
            "after a real reboot, a connection is reset only when the client sends data"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
