//! What closing the open connections has achieved.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::fault::{Fault, Kind, Note};
use crate::linux::net::tcp_kill::{CloseResult, Ending};

/// The result of closing the open connections.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Closed {
    /// The number of closed connections.
    pub(crate) ended: usize,
    /// How many of them belong to health checks or verifying probes.
    own_checks: usize,
    challenged: usize,
    silent: usize,
    pub(super) keyed: usize,
    pub(super) guessed: usize,
    /// Whether there may be forwarded connections that could not be listed.
    pub(super) unlisted: bool,
}

impl Closed {
    /// The number of closed connections, without those of playdead's own checks that happened to be in progress.
    pub(crate) fn of_programs(&self) -> usize {
        self.ended.saturating_sub(self.own_checks)
    }

    /// The number of FINs and RSTs that were sent to programs. `rebooted` sends clients nothing.
    pub(in crate::inject) fn forged_closes(&self, kind: Kind) -> u64 {
        if kind == Kind::Rebooted { 0 } else { self.of_programs() as u64 }
    }

    pub(super) fn count(&mut self, fault: &Fault, ending: &Ending, result: CloseResult) {
        match result {
            CloseResult::AlreadyGone => {}
            CloseResult::NoAnswer => self.silent += 1,
            CloseResult::Ended | CloseResult::EndedByChallenge => {
                let is_own_check = fault.is_own_check(ending.peer) || fault.is_own_check(ending.client);
                self.ended += 1;
                self.own_checks += usize::from(is_own_check);
                self.challenged += usize::from(result == CloseResult::EndedByChallenge);
            }
        }
    }

    pub(crate) fn add(&mut self, more: &Self) {
        self.ended += more.ended;
        self.own_checks += more.own_checks;
        self.challenged += more.challenged;
        self.silent += more.silent;
        self.keyed += more.keyed;
        self.guessed += more.guessed;
        self.unlisted |= more.unlisted;
    }

    /// How the closes differed from those of a killed process.
    pub(crate) fn gaps(&self) -> Vec<Note> {
        let mut gaps = Vec::new();
        if let Some(count) = connections(self.challenged) {
            gaps.push(Note::difference(format!(
                "the peer did not respond on {count}; clients received an out-of-window segment before the close"
            )));
        }
        if let Some(count) = connections(self.guessed) {
            gaps.push(Note::difference(format!(
                "closed {count} with FIN; a real crash sends RST if data is unread, which is visible only on the \
                 peer's host"
            )));
        }
        if let Some(count) = connections(self.silent) {
            gaps.push(Note::gap(format!(
                "could not close {count} (no response); the next packet will trigger the close"
            )));
        }
        if let Some(count) = connections(self.keyed) {
            gaps.push(Note::gap(format!(
                "cannot close {count} using MPTCP or TCP-MD5: only the endpoints have the keys"
            )));
        }
        if self.unlisted {
            gaps.push(Note::gap("cannot list forwarded connections; each stays open until its client next sends data"));
        }
        gaps
    }
}

fn connections(count: usize) -> Option<String> {
    match count {
        0 => None,
        1 => Some("1 connection".into()),
        _ => Some(format!("{count} connections")),
    }
}

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.of_programs() {
            0 => Ok(()),
            1 => f.write_str(", 1 open connection closed"),
            ended => write!(f, ", {ended} open connections closed"),
        }
    }
}
