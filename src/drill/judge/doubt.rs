//! The ways in which a round can fail to test the client.

use super::Evidence;
use super::measured::Measured;
use super::stalls::Stall;
use crate::inject::Verdict;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    /// The fault matched no packets, or none of the client.
    NoTraffic,
    /// The client's work did not depend on the peer.
    PeerUnused,
    /// The client received no data that could have served its successes.
    NoSource,
    /// The client's traffic was not visible.
    NoEvidence,
}

impl Evidence<'_> {
    pub(super) fn doubt(&self, measured: &Measured, overdue: &[Stall], would_pass: bool) -> Option<Doubt> {
        if self.fault.evidence.verdict() == Verdict::Untested {
            return Some(Doubt::NoTraffic);
        }
        // An overdue stall shows that the fault has affected the client.
        if overdue.is_empty()
            && let Some(doubt) = self.doubt_about_successes(measured)
        {
            return Some(doubt);
        }
        // The failure of a leader also causes errors and delays on the other members.
        let is_stuck_on_peer = overdue.iter().any(|stall| stall.connection().is_some());
        if !is_stuck_on_peer && self.server_instead_of_peer().is_some() {
            return Some(self.unless_blind(Doubt::PeerUnused));
        }
        if would_pass && self.has_unserved_successes() {
            return Some(self.unless_blind(Doubt::NoSource));
        }
        None
    }

    /// An error or a hang shows that the fault has affected the client. Successes alone do not.
    pub(super) fn doubt_about_successes(&self, measured: &Measured) -> Option<Doubt> {
        if !measured.works_without_error() {
            return None;
        }
        let doubt = if !self.has_sent_to_peer_during_fault() {
            Doubt::NoTraffic
        } else if self.limits.allows_offline {
            return None;
        } else if self.source_during_fault().is_none() {
            Doubt::NoSource
        } else if !self.has_used_peer() {
            Doubt::PeerUnused
        } else {
            return None;
        };
        Some(self.unless_blind(doubt))
    }

    /// Traffic that drill cannot see could remove the doubt.
    fn unless_blind(&self, doubt: Doubt) -> Doubt {
        let is_blind = self.sockets.blind_spot.is_some() && self.missing_evidence().is_some();
        if is_blind { Doubt::NoEvidence } else { doubt }
    }
}
