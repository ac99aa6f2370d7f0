//! The ways in which a round can fail to test the client, with their reasons and hints.

use super::{Evidence, Measured, Stall};
use crate::drill::options::DrillKind;
use crate::id::ProcessId;
use crate::inject::{Verdict, describe_contacts};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Doubt {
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
    pub(crate) fn doubt(&self, measured: &Measured, overdue: &[Stall], would_pass: bool) -> Option<Doubt> {
        if self.has_fault_missed() {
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

    fn has_fault_missed(&self) -> bool {
        if self.fault.is_real {
            return !self.had_open_connection() && !self.has_sent_to_peer_during_fault();
        }
        self.fault.evidence.verdict() == Verdict::Untested
    }

    /// An error or a hang shows that the fault has affected the client. Successes alone do not.
    pub(crate) fn doubt_about_successes(&self, measured: &Measured) -> Option<Doubt> {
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

    /// Whether the fault has lasted, and covered the whole client.
    pub(crate) fn has_fault_held(&self) -> bool {
        self.fault.evidence.early_ends.is_empty() && self.sockets.outside_scope.is_none()
    }

    /// The reasons why the round proves nothing.
    pub(crate) fn untested(&self, doubt: Option<Doubt>, missed_error: Option<&String>) -> Vec<String> {
        let evidence = &self.fault.evidence;
        let outside = self.sockets.outside_scope.iter();
        let outside =
            outside.map(|process| format!("{process} left the client's cgroup, so the fault could not affect it"));
        let ended = evidence.early_ends.iter().map(|reason| format!("the fault ended early: {reason}"));
        let missed = missed_error.iter().map(|line| format!("a line on stdout looks like an error: {line}"));
        let doubts = match doubt {
            None => Vec::new(),
            Some(Doubt::NoSource) if missed_error.is_some() => Vec::new(),
            Some(Doubt::NoTraffic) => {
                let mut contacts = evidence.contacted.clone();
                let is_elsewhere = !self.sockets.has_contacted_peer() || self.server_instead_of_peer().is_some();
                if contacts.is_none() && self.sockets.blind_spot.is_none() && is_elsewhere {
                    contacts = Some(self.sockets.other_contacts(self.fault.working_since));
                }
                let contacts = contacts.map(|contacts| describe_contacts(&contacts));
                ["the fault matched no traffic of the client".into()].into_iter().chain(contacts).collect()
            }
            Some(Doubt::NoEvidence) => {
                vec![format!("cannot confirm the successes: {}", self.missing_evidence().unwrap_or_default())]
            }
            Some(Doubt::PeerUnused) => {
                let other = self.server_instead_of_peer().map_or_default(|server| format!(", but {server}"));
                vec![format!("the client did not use the peer before the fault{other}")]
            }
            Some(Doubt::NoSource) => vec![
                "the client reported successes under the fault, but received no data from another server; if it \
                 is meant to work without one, e.g. from a cache, use --allow-offline"
                    .into(),
            ],
        };
        ended.chain(outside).chain(doubts).chain(missed).collect()
    }

    pub(crate) fn untested_hint(&self, doubt: Option<Doubt>) -> Option<String> {
        if !self.fault.evidence.early_ends.is_empty() {
            return None;
        }
        if doubt == Some(Doubt::NoTraffic)
            && let Some((pid, name)) = self.affected_bystander()
        {
            return Some(format!(
                "the fault affected {name} (pid {pid}), which drill cannot tie to the client; if the client depends \
                 on it, use --scope pid:{pid}"
            ));
        }
        Some(self.doubt_hint(doubt).into())
    }

    /// Another program whose connection the fault has affected, if the client uses neither the peer nor another server.
    fn affected_bystander(&self) -> Option<&(ProcessId, String)> {
        let has_hits = self.fault.evidence.packets.is_some_and(|packets| packets != [0, 0].into());
        if !has_hits || self.sockets.has_contacted_peer() || self.server_instead_of_peer().is_some() {
            return None;
        }
        let (program, _) = self.sockets.bystanders.iter().find(|(_, at)| **at > self.fault.requested)?;
        Some(program)
    }

    /// Whether operations succeeded without the peer, and the round without a fault has shown no interval of its use.
    fn has_unknown_traffic_period(&self) -> bool {
        self.pace.slow_traffic.is_none()
            && !self.trace.operations().is_empty()
            && self.sockets.has_contacted_peer()
            && (self.pace.has_sparse_traffic || !self.has_used_peer())
    }

    fn doubt_hint(&self, doubt: Option<Doubt>) -> &'static str {
        let fault = self.fault;
        match (doubt, fault.kind) {
            _ if self.sockets.outside_scope.is_some() => "run the drill without --jobs and --scope",
            _ if self.server_instead_of_peer().is_some() => {
                "make the client use the peer first, or name its server; increase --settle if it uses the peer rarely"
            }
            _ if fault.missed_error.is_some() => "match errors with --error, or this line with --ok if it is a success",
            (Some(Doubt::NoTraffic | Doubt::NoSource | Doubt::PeerUnused), _) if self.has_unknown_traffic_period() => {
                "the client does not use the peer for each operation; if it does so at intervals, drill needs a \
                 --down of more than two intervals, and --request"
            }
            (Some(Doubt::NoSource), _) if self.pace.slow_traffic.is_some() => {
                "the service uses the peer rarely, and moved to no other server on the peer's port; check that it has \
                 all endpoints, or increase --down"
            }
            (Some(Doubt::NoSource), _) if !self.trace.operations().is_empty() => {
                "if a successful reply or run can contain an error, match it with --error"
            }
            (Some(Doubt::NoSource), _) => "if the client prints errors or its status on stdout, use --ok and --error",
            (Some(Doubt::NoEvidence), _) => {
                "the client must stay in drill's cgroup; `playdead doctor` checks that this host can create one"
            }
            (Some(Doubt::PeerUnused), _) => {
                "name the server that the client uses, or increase --settle if it uses this one rarely"
            }
            _ if fault.is_real => "check that the client uses the server at $PLAYDEAD_SERVER",
            (_, DrillKind::Forgotten) => "if the client connects for each operation, leave forgotten out of --kinds",
            _ if fault.evidence.contacted.is_some() => "check the peer's address and port",
            _ => "check the peer's address and port, and that the client's traffic passes the target (see --inside)",
        }
    }
}
