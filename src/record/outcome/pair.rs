//! How a round with two copies has ended. The codes in JSON must not change.

use std::fmt;
use std::time::Duration;

use super::wording::{Wording, nonzero_seconds, seconds, summary};
use crate::record::RoundResult::{self, Failed, Passed, Untested};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum PairOutcome {
    /// Counted from the cut or the freeze.
    TookOver(Duration),
    /// For a failure that itself needs no takeover.
    TookOverAfterKill(Duration),
    NoTakeover,
    /// `length` is the sum of all overlaps.
    TwoLeaders {
        when: PairMoment,
        length: Duration,
    },
    NoLeader {
        when: PairMoment,
        length: Duration,
        ttl: Duration,
        limit: Duration,
        cause: GapCause,
    },
    NotRejoined {
        copy: String,
        when: PairMoment,
        length: Duration,
        reason: String,
    },
    NeedlessTakeover {
        copy: String,
        after: Duration,
    },
    /// This copy did not meet the fault.
    NotAffected {
        copy: String,
        missed: Missed,
    },
    /// The leadership changed just before the fault, or the round could not find one leader for its next step.
    Unsteady,
    /// For this long, the checks of a cut-off or resumed copy were slow, which may have hidden two leaders.
    StepDownUnseen {
        copy: String,
        length: Duration,
    },
}

/// What a copy did not meet. It selects the wording.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Missed {
    Cut,
    Blips,
    /// The member that was cut off with the leader.
    Member(String),
}

/// What the checks showed while there was no leader. It selects the hint, and never the result.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum GapCause {
    NoTakeover,
    /// A copy led, but for less than this.
    ShortTerms(Duration),
    /// The standby used the member that was cut off with the leader.
    SharedMember {
        standby: String,
        member: String,
    },
    Timeouts,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct PairMoment {
    pub(crate) stage: Stage,
    pub(crate) after: Duration,
}

/// The last step of a round so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Failure,
    Heal,
    /// The end of a freeze.
    Resume,
    Kill,
    /// The start of the killed copy.
    Restart,
}

impl PairOutcome {
    pub(super) fn result_and_code(&self) -> (RoundResult, &'static str) {
        match self {
            Self::TookOver(_) | Self::TookOverAfterKill(_) | Self::NoTakeover => (Passed, "ok"),
            Self::TwoLeaders { .. } => (Failed, "two-leaders"),
            Self::NoLeader { .. } => (Failed, "no-leader"),
            Self::NotRejoined { .. } => (Failed, "not-rejoined"),
            Self::NeedlessTakeover { .. } => (Failed, "needless-takeover"),
            Self::NotAffected { .. } => (Untested, "not-affected"),
            Self::Unsteady => (Untested, "unsteady"),
            Self::StepDownUnseen { .. } => (Untested, "step-down-unseen"),
        }
    }

    pub(super) fn wording(&self) -> Wording {
        match self {
            Self::TookOver(time) => summary(format!("takeover after {}", seconds(*time))),
            Self::TookOverAfterKill(time) => summary(format!("takeover {} after the kill", seconds(*time))),
            Self::NoTakeover => summary("no takeover"),
            Self::TwoLeaders { when, length } => summary("two leaders")
                .reason(format!("both copies led for {}, starting {when}", nonzero_seconds(*length)))
                .hint(two_leaders_hint(when.stage)),
            Self::NoLeader { when, length, ttl, limit, cause } => summary("no leader")
                .reason(format!(
                    "no copy with access to a quorum led for {}, starting {when} (limit: TTL {ttl:?} plus --max-gap \
                     {limit:?})",
                    seconds(*length)
                ))
                .hint(no_leader_hint(cause)),
            Self::NotRejoined { copy, when, length, reason } => summary("did not rejoin")
                .reason(format!("{copy} was not ready for {}, starting {when}: {reason}", seconds(*length)))
                .hint("the copy must become a standby again; if it only needs more time, increase --ready-within"),
            Self::NeedlessTakeover { copy, after } => summary("needless takeover")
                .reason(format!("{copy} took over {} after the leader first lost etcd for 0.2 s", seconds(*after)))
                .hint("renew the lease as soon as the connection is back, and give it up only when it has expired"),
            Self::NotAffected { copy, missed: Missed::Member(member) } => summary("the leader did not use its member")
                .reason(format!("{copy} did not use {member} while both were cut off"))
                .hint("run this round again with --kinds, or give each copy a single, different member"),
            Self::NotAffected { copy, missed: Missed::Blips } => summary("the blips did not affect the service")
                .reason(format!("{copy} kept no connection to etcd, and sent no request during a blip"))
                .hint("a copy that rarely uses etcd meets a blip only by chance; repeat this round, or omit it with --kinds"),
            Self::NotAffected { copy, missed: Missed::Cut } => summary("the failure did not affect the service")
                .reason(format!("{copy} did not use etcd during the failure"))
                .hint("if the service never uses etcd in that role, use --kinds to leave out this round"),
            Self::StepDownUnseen { copy, length } => summary(format!("{copy} did not answer"))
                .reason(format!(
                    "--leads was slow or timed out on {copy} for {}, so both copies may have led",
                    seconds(*length)
                ))
                .hint(
                    "use a check that answers without etcd: test the leader's work itself, such as the age of a file \
                     that it keeps writing, or a status URL that only reads a flag; a timeout in the check does not \
                     help",
                ),
            Self::Unsteady => summary("no steady leader")
                .reason("the leader changed just before drill's next step, such as the fault or the kill")
                .hint("run this round again with --kinds"),
        }
    }
}

fn two_leaders_hint(stage: Stage) -> &'static str {
    match stage {
        Stage::Failure => "stop leading before the lease can expire; use a local timer, because etcd may not answer",
        Stage::Resume => "stop leading as soon as the TTL has passed or a renewal reports that the lease is gone",
        Stage::Heal | Stage::Kill => "lead only after a campaign has succeeded, and only while the lease is valid",
        Stage::Restart => {
            "after waiting for the lock, check that the copy's key still exists; if --leads reads a marker file, \
             remove that file in the start script"
        }
    }
}

fn no_leader_hint(cause: &GapCause) -> String {
    match cause {
        GapCause::NoTakeover => "keep campaigning after an error, with a new lease if the old one has expired; if the takeover is only slow, \
     increase --max-gap".into(),
        GapCause::ShortTerms(least) => {
            format!("a copy took over, but never led for {least:?} in a row; look for an error just after its promotion")
        }
        GapCause::SharedMember { standby, member } => format!(
            "{standby} also used {member}, which lost its quorum; give each copy its own member, or all members with a \
             timeout or keepalive"
        ),
        GapCause::Timeouts => "every run of --leads timed out; use a check that finishes within 3s".into(),
    }
}

impl fmt::Display for PairMoment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let step = match self.stage {
            Stage::Failure => "the start of the failure",
            Stage::Heal => "the heal",
            Stage::Resume => "the end of the freeze",
            Stage::Kill => "the kill of the leader",
            Stage::Restart => "the restart of the killed copy",
        };
        if self.after.is_zero() { write!(f, "at {step}") } else { write!(f, "{} after {step}", seconds(self.after)) }
    }
}
