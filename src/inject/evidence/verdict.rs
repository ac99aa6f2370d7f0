//! What is known about a fault's effect, and the verdict that every entry point derives from it.

use std::collections::BTreeSet;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::witness::{UnreadCloses, Witness, Witnesses};
use crate::fault::{Contact, Ports, list_at_most};
use crate::inject::read::counters::Packets;
use crate::inject::slow::Dropped;

const NO_HITS_ADVICE: &str = "check the peer's address and port, and that the traffic passes through the target \
                              namespace; a fault with --scope lists what the program contacted instead";
const NO_WITNESS_ADVICE: &str = "make the client use the peer during the fault (background traffic such as ACKs and ARP, \
                                 the peer's own traffic, playdead's own checks, an idle client's close and a close that \
                                 no program reads do not count)";
const UNNAMED_WITNESS: &str = "an unidentified local program";
const ONLY_DROPPED_CLOSE: &str = "; the only evidence is a suppressed close, which looks the same for a waiting \
                                  subscriber and an idle connection pool (to test a pool, make it use the server \
                                  while the server is stopped)";
/// Maximum number of contacts or witnesses in a message.
const MAX_LISTED: usize = 8;

/// The evidence about one fault.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct FaultEvidence {
    /// What the rules have matched, except for the TCP packets of health checks and verifying probes.
    /// `None` if no counter could be read. Users see [`hits`](Self::hits) instead.
    pub(crate) packets: Option<Packets>,
    pub(crate) hit_by: BTreeSet<Witness>,
    /// Whether the witnesses count only because `hush` has dropped the closes of their connections. An idle pool looks
    /// the same as a waiting subscriber.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) only_dropped_close: bool,
    /// The connections that the fault has ended, and that their programs have not noticed yet.
    #[serde(default, skip_serializing_if = "UnreadCloses::is_empty")]
    pub(crate) unread_closes: UnreadCloses,
    pub(crate) early_ends: BTreeSet<EarlyEnd>,
    /// The known ways in which the fault may miss traffic or differ from the real failure.
    pub(crate) gaps: BTreeSet<String>,
    /// What the queue of a slow fault has dropped.
    #[serde(default, rename = "drop_causes", skip_serializing_if = "Option::is_none")]
    pub(crate) dropped: Option<Dropped>,
    /// Where the program of a scoped fault has sent packets. `None` without a scope.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) contacted: Option<BTreeSet<Contact>>,
}

/// One way in which a fault, or a part of it, stopped applying before its planned end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
#[display("{text}")]
pub(crate) struct EarlyEnd {
    pub(crate) cause: Cause,
    /// The details for the user.
    pub(crate) text: String,
}

/// The names are part of the session protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Cause {
    /// A signal, such as that of `playdead heal`, made the holder heal the fault.
    Interrupted,
    /// Its tables are gone.
    Removed,
    /// Another process has injected a fault in its place.
    Replaced,
    /// Some of its tables, rules or addresses are gone.
    Damaged,
    /// Its lease ended sooner than the holder had planned.
    Expired,
    /// A target has a new namespace, or a partitioned or scoped process a new cgroup.
    Restarted,
    /// A peer has an address that the rules do not match.
    Moved,
    /// The kernel's own counts show traffic that the fault should have stopped.
    Leaked,
    /// playdead could no longer renew the fault on a remote node, because it was gone.
    Unrenewable,
    /// playdead did not keep the fault active, because it stalled or lost its connection.
    Lapsed,
    /// There is no evidence that the fault lasted, because its rules could not be read back or a lookup timed out.
    Unverified,
}

/// Whether a fault tested anything. The names are part of the session protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Verdict {
    /// The fault lasted, matched a packet, and a program has met it.
    Tested,
    /// The fault lasted, but there is no evidence that a program has met it.
    Untested,
    /// Something outside playdead ended the fault, which a test may have intended.
    EndedEarly,
    /// playdead failed to keep the fault active.
    Lost,
}

impl FaultEvidence {
    pub(crate) fn verdict(&self) -> Verdict {
        if self.has(Cause::Lapsed) || self.has(Cause::Unrenewable) {
            Verdict::Lost
        } else if !self.early_ends.is_empty() {
            Verdict::EndedEarly
        } else if self.hits().is_some_and(|packets| packets.total() > 0) {
            Verdict::Tested
        } else {
            Verdict::Untested
        }
    }

    /// The matched packets, which are zero unless a program has met the fault. `count` returns these.
    pub(crate) fn hits(&self) -> Option<Packets> {
        self.packets.map(|packets| if self.hit_by.is_empty() { Packets::default() } else { packets })
    }

    /// Counts the closes that programs have noticed since the heal.
    pub(crate) fn count_noticed_closes(&mut self) {
        if self.awaits_reader() {
            self.hit_by.extend(self.unread_closes.take_noticed());
        }
    }

    /// Whether reading a close would still make the fault tested.
    pub(crate) fn awaits_reader(&self) -> bool {
        self.verdict() == Verdict::Untested && !self.unread_closes.is_empty()
    }

    /// The witnesses that can be named.
    pub(crate) fn witness_names(&self) -> Vec<String> {
        self.hit_by.iter().filter_map(Witness::name).collect()
    }

    /// Names the witnesses of a tested fault, so that the user notices a bystander.
    pub(crate) fn describe_witnesses(&self, name: &str) -> Option<String> {
        let has_details = self.only_dropped_close || !self.witness_names().is_empty();
        if self.verdict() != Verdict::Tested || !has_details {
            return None;
        }
        Some(format!("{name} was {}", self.describe_hits(None)))
    }

    /// The evidence for [`Verdict::Tested`]. `only_source` names the only local program that could hit the fault.
    pub(crate) fn describe_hits(&self, only_source: Option<String>) -> String {
        let names = self.witness_names();
        let programs = if names.is_empty() {
            only_source.unwrap_or_else(|| UNNAMED_WITNESS.into())
        } else {
            list_at_most(MAX_LISTED, &names, ", ")
        };
        let caveat = if self.only_dropped_close { ONLY_DROPPED_CLOSE } else { "" };
        format!("hit by {programs}{caveat}")
    }

    /// One line for each reason why the verdict is not [`Verdict::Tested`].
    pub(crate) fn problems(&self, name: &str) -> Vec<String> {
        match (self.verdict(), self.packets) {
            (Verdict::Tested, _) => Vec::new(),
            (Verdict::Untested, Some(packets)) if packets.total() > 0 => {
                vec![format!("{name} matched no packets that a program caused or noticed")]
            }
            (Verdict::Untested, Some(_)) => vec![format!("{name} matched no packets")],
            (Verdict::Untested, None) => vec![format!("{name} has no readable record of its hits")],
            (Verdict::EndedEarly | Verdict::Lost, _) => {
                self.early_ends.iter().map(|end| format!("{name} ended early: {end}")).collect()
            }
        }
    }

    /// The [`problems`](Self::problems), with advice for a test that has missed the fault.
    pub(crate) fn explain(&self, name: &str) -> Vec<String> {
        let problems = self.problems(name);
        if self.verdict() != Verdict::Untested {
            return problems;
        }
        let Some(packets) = self.packets else {
            return problems.iter().map(|problem| format!("{problem}; inject it again and repeat the test")).collect();
        };

        let advice = match &self.contacted {
            _ if packets.total() > 0 => NO_WITNESS_ADVICE.into(),
            Some(contacts) => describe_contacts(contacts),
            None => NO_HITS_ADVICE.into(),
        };
        problems.iter().map(|problem| format!("{problem}, so nothing was tested; {advice}")).collect()
    }

    /// One line for each known gap, to be shown beside the verdict.
    pub(crate) fn describe_gaps(&self, name: &str) -> Vec<String> {
        self.gaps.iter().map(|gap| describe_gap(name, gap)).collect()
    }

    pub(crate) fn has(&self, cause: Cause) -> bool {
        self.early_ends.iter().any(|end| end.cause == cause)
    }

    /// For a fault whose counters and rules could not be read.
    pub(crate) fn unverified(error: &anyhow::Error) -> Self {
        Self { early_ends: [EarlyEnd::unverified(error)].into(), ..Self::default() }
    }

    /// Adds the evidence of another part of the same fault.
    pub(crate) fn add(&mut self, part: Self) {
        self.packets = Packets::sum([self.packets, part.packets]);
        let has_better_hits = |one: &Self| !one.hit_by.is_empty() && !one.only_dropped_close;
        let is_any_better = has_better_hits(self) || has_better_hits(&part);
        self.only_dropped_close = (self.only_dropped_close || part.only_dropped_close) && !is_any_better;
        self.hit_by.extend(part.hit_by);
        self.unread_closes.extend(part.unread_closes);
        self.early_ends.extend(part.early_ends);
        self.gaps.extend(part.gaps);
        self.dropped = self.dropped.into_iter().chain(part.dropped).reduce(|sum, part| sum + part);
        if let Some(contacts) = part.contacted {
            self.contacted.get_or_insert_default().extend(contacts);
        }
    }
}

#[cfg(test)]
impl FaultEvidence {
    /// A fault with these counts that a program has met.
    pub(crate) fn with_witness(packets: Option<[u64; 2]>) -> Self {
        Self { packets: packets.map(Into::into), hit_by: [Witness::default()].into(), ..Self::default() }
    }
}

pub(crate) fn describe_gap(name: &str, gap: &str) -> String {
    format!("known gap of {name}: {gap}")
}

/// Lists where a scope's program has sent packets.
pub(crate) fn describe_contacts(contacts: &BTreeSet<Contact>) -> String {
    if contacts.is_empty() {
        return "the program sent no TCP or UDP packets in the target namespace during the fault; a Unix socket or \
                another process may carry its traffic"
            .into();
    }
    // Ephemeral ports are more likely those of the program's own clients.
    let mut sorted: Vec<_> = contacts.iter().collect();
    sorted.sort_by_key(|contact| Ports::EPHEMERAL.contains(contact.endpoint.port()));
    format!("the program contacted {}", list_at_most(MAX_LISTED, sorted, ", "))
}

impl From<Witnesses> for FaultEvidence {
    fn from(Witnesses { hit_by, only_dropped_close, unread_closes, gap }: Witnesses) -> Self {
        Self { hit_by, only_dropped_close, unread_closes, gaps: gap.into_iter().collect(), ..Self::default() }
    }
}

impl Verdict {
    /// Whether a test that ran under the fault must fail.
    pub(crate) fn fails(self, require_hits: bool) -> bool {
        self == Self::Lost || (require_hits && self != Self::Tested)
    }
}

impl Cause {
    pub(crate) fn with(self, text: impl Into<String>) -> EarlyEnd {
        EarlyEnd { cause: self, text: text.into() }
    }
}

impl EarlyEnd {
    pub(crate) fn unverified(error: &anyhow::Error) -> Self {
        Cause::Unverified.with(format!("cannot read its rules back: {error:#}"))
    }

    pub(crate) fn cut_short() -> Self {
        Cause::Expired.with("its lease was cut short")
    }

    pub(crate) fn expired_before_heal() -> Self {
        Cause::Expired.with("it expired before the heal; make --for longer than the test")
    }

    pub(crate) fn interrupted() -> Self {
        Cause::Interrupted.with("it was healed by a signal or `playdead heal`")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evidence(packets: Option<[u64; 2]>, causes: &[Cause]) -> FaultEvidence {
        let early_ends = causes.iter().map(|cause| cause.with("")).collect();
        FaultEvidence { early_ends, ..FaultEvidence::with_witness(packets) }
    }

    #[test]
    fn only_a_fault_that_lasted_and_matched_traffic_is_tested() {
        for (evidence, verdict, fails) in [
            (evidence(Some([0, 1]), &[]), Verdict::Tested, [false, false]),
            (evidence(Some([0, 0]), &[]), Verdict::Untested, [false, true]),
            (evidence(None, &[]), Verdict::Untested, [false, true]),
            (evidence(Some([9, 9]), &[Cause::Moved]), Verdict::EndedEarly, [false, true]),
            (evidence(Some([9, 9]), &[Cause::Removed, Cause::Lapsed]), Verdict::Lost, [true, true]),
        ] {
            assert_eq!(
                (evidence.verdict(), [false, true].map(|require_hits| verdict.fails(require_hits))),
                (verdict, fails)
            );
            assert_eq!(evidence.problems("x").is_empty(), verdict == Verdict::Tested);
        }
    }
}
