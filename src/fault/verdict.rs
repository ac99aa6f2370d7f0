//! Whether what a client saw is what it must see, and what else it may be.

use std::fmt::Write;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::code::Code;
use super::expect::Expect;
use super::observation::{Observation, Outcome, Probe, QueuedError};
use super::signature::{allowed, no_neighbour};

/// One observation, judged.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Check {
    /// The address that was looked at.
    pub target: SocketAddr,
    /// By which probe.
    pub probe: Probe,
    /// Whether what was seen is what had to be seen; nothing when the probe could not be made.
    pub agrees: Option<bool>,
    /// What was seen, in words.
    pub seen: String,
    /// What may be seen.
    pub allowed: Vec<String>,
    /// What to bear in mind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// Something else that a peer may be, as far as was looked.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Alternative {
    /// What it may be.
    pub expect: Expect,
    /// The probes that would tell it from what was expected, by names; none: no probe does.
    pub told_by: Vec<Probe>,
}

/// Whether a peer is what was expected of it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Verdict {
    /// What was expected.
    pub expect: Expect,
    /// True when at least one probe could be made and all of those agree.
    pub met: bool,
    /// What else would have been met by the same observations, which therefore cannot tell it apart.
    pub also_fits: Vec<Alternative>,
    /// Every observation, judged, in the order given.
    pub checks: Vec<Check>,
}

impl Verdict {
    /// The probes that saw something else.
    pub fn differing(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.agrees == Some(false))
    }
}

/// Judges what was seen against what the kind promises.
pub fn judge(expect: Expect, seen: &[Observation]) -> Verdict {
    let checks = checked(expect, seen);
    let others = expect.others().into_iter().filter(|other| met(&checked(*other, seen)));
    let also_fits = others.map(|other| Alternative { expect: other, told_by: told_by(expect, other, seen) }).collect();
    Verdict { expect, met: met(&checks), also_fits, checks }
}

fn checked(expect: Expect, seen: &[Observation]) -> Vec<Check> {
    seen.iter().map(|observation| check(expect, observation)).collect()
}

fn met(checks: &[Check]) -> bool {
    let made = checks.iter().any(|check| check.agrees.is_some());
    made && checks.iter().all(|check| check.agrees != Some(false))
}

/// The probes that were not made and by which the two have no outcome in common.
fn told_by(one: Expect, other: Expect, seen: &[Observation]) -> Vec<Probe> {
    let v6 = seen.first().is_some_and(|observation| is_v6(observation.target));
    let made = |probe: Probe| seen.iter().any(|observation| observation.probe == probe);
    let apart = |probe: Probe| {
        let theirs = allowed(other, probe, v6);
        allowed(one, probe, v6).iter().all(|outcome| !theirs.contains(outcome))
    };
    Probe::ALL.into_iter().filter(|probe| !made(*probe) && apart(*probe)).collect()
}

fn check(expect: Expect, seen: &Observation) -> Check {
    let allowed = allowed(expect, seen.probe, is_v6(seen.target));
    let agrees = match seen.outcome {
        Outcome::Untried { .. } => None,
        // An errno on a connection that was made is not the errno of an attempt.
        Outcome::Errno { .. } if seen.probe == Probe::Connect && seen.connected_ms().is_some() => Some(false),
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

/// What was seen, with that in it which differs.
fn described(expect: Expect, seen: &Observation) -> String {
    let mut text = seen.summary();
    if !is_timely(expect, seen) {
        let _ = write!(text, " after {:.1} ms", seen.took_ms);
    }
    for error in seen.errors.iter().filter(|error| !error_agrees(expect, seen, error)).take(1) {
        let from = error.from.map_or(String::new(), |from| format!(" from {from}"));
        let _ = write!(text, ", {} type {} code {}{from}", error.origin, error.kind, error.code);
    }
    text
}

/// Several codes share an errno, and a router may refuse as a machine without the process does: the error queue tells
/// them apart.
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

/// A router says at once that a host is unreachable, and again to each retransmission; the kernel says so of a neighbour
/// only when it has asked three times, one second apart. Somebody else's packet may have begun to ask before.
const ROUTER_MS: f64 = 200.0;
const NEIGHBOUR_MS: f64 = 1900.0;

/// Whether an outcome that two kinds share came when it comes of this kind.
fn is_timely(expect: Expect, seen: &Observation) -> bool {
    if !says_no_neighbour(seen) {
        return true;
    }
    match expect {
        // A timer of the connection ends it after a router's error.
        Expect::DeadHost if seen.probe.opens_before() => seen.took_ms >= NEIGHBOUR_MS,
        Expect::DeadHost => seen.took_ms >= ROUTER_MS,
        Expect::Unreachable(_) if !seen.probe.opens_before() => seen.took_ms < NEIGHBOUR_MS,
        _ => true,
    }
}

fn says_no_neighbour(seen: &Observation) -> bool {
    let packets = Code::Host.icmp(is_v6(seen.target));
    match &seen.outcome {
        Outcome::Errno { .. } => seen.outcome == no_neighbour(),
        Outcome::IcmpError { kind, code } => packets.contains(&(*kind, *code)),
        _ => false,
    }
}

/// An IPv4 peer of an IPv6 socket is spoken to, and answers, in IPv4.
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
        (Expect::DeadHost, _, _) if says_no_neighbour(seen) && !is_timely(expect, seen) => {
            "error came too early for a dead host (neighbour lookup takes up to 3 s); a router sent it, or a \
             lookup was already in progress; retry to confirm"
        }
        (Expect::Unreachable(_), _, _) if says_no_neighbour(seen) && !is_timely(expect, seen) => {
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
#[path = "verdict_tests.rs"]
mod tests;
