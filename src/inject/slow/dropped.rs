//! Counts the packets that a delay line drops.

use derive_more::Add;
use serde::{Deserialize, Serialize};

use crate::fault::{Note, joined};

/// Dropped packets by cause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Add)]
pub(crate) struct Dropped {
    /// They arrived faster than `--rate`, and the link's buffer was full.
    pub(crate) rate: u64,
    /// They were larger than `--mtu`.
    pub(crate) mtu: u64,
    /// The queue or the socket was full. A real link would have delivered them.
    pub(crate) overflow: u64,
    /// They could not be sent on their device, e.g. because it was down or its own queue was full.
    pub(crate) unsent: u64,
}

impl Dropped {
    pub(crate) fn total(self) -> u64 {
        self.rate + self.mtu + self.overflow + self.unsent
    }

    /// `None` if nothing was dropped.
    pub(crate) fn note(self) -> Option<Note> {
        if self.total() == 0 {
            return None;
        }
        let causes = [
            (self.rate, "exceeded --rate"),
            (self.mtu, "exceeded --mtu"),
            (self.overflow, "overflowed playdead's queue"),
            (self.unsent, "could not be sent"),
        ];
        let causes = causes.iter().filter(|(count, _)| *count > 0).map(|(count, cause)| format!("{count} {cause}"));
        let causes = joined(causes, ", ");
        Some(Note::advice(format!("the slow link dropped packets: {causes}")))
    }
}
