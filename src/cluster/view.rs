//! One member as seen from one namespace.

use serde::{Deserialize, Serialize};

use super::check::{Answer, Live, Quorum};

/// Which peer ports of the other voters accept a connection from a member's namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerReachability {
    pub(crate) reaches: Vec<String>,
    /// Names with reasons.
    pub(crate) misses: Vec<(String, String)>,
    /// The size of a quorum.
    pub(crate) needs: usize,
    /// Whether the member itself counts: it votes and is not down.
    pub(crate) serves: bool,
}

impl PeerReachability {
    pub(crate) fn is_enough(&self) -> bool {
        self.reaches.len() + usize::from(self.serves) >= self.needs
    }
}

/// The methods return `None` for "unknown".
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct View {
    pub(crate) node: String,
    /// The observer, or `None` for the member's own namespace.
    pub(crate) from: Option<String>,
    pub(crate) answer: Answer,
    /// Known only from the member's own namespace, and only if all members have a peer port.
    pub(crate) able: Option<PeerReachability>,
}

impl View {
    pub(crate) fn live(&self) -> Option<bool> {
        match self.answer.live {
            Live::Yes | Live::PeerPort => Some(true),
            Live::No(_) => Some(false),
            Live::Unknown(_) => None,
        }
    }

    pub(crate) fn quorum(&self) -> Option<bool> {
        match self.answer.quorum {
            Quorum::Yes => Some(true),
            Quorum::No(_) => Some(false),
            Quorum::Unknown(_) => None,
        }
    }

    pub(crate) fn is_live_without_quorum(&self) -> bool {
        self.live() == Some(true) && self.quorum() == Some(false)
    }

    pub(crate) fn able(&self) -> Option<bool> {
        self.able.as_ref().map(PeerReachability::is_enough)
    }

    /// A member counts as a voter unless it is known not to be one.
    pub(crate) fn is_voter(&self) -> bool {
        self.answer.voter != Some(false)
    }

    /// Why the member is not known to have a quorum.
    pub(crate) fn reason(&self) -> Option<&str> {
        match (&self.answer.quorum, &self.answer.live) {
            (Quorum::Yes, _) => None,
            (_, Live::No(reason)) | (Quorum::No(reason) | Quorum::Unknown(reason), _) => Some(reason),
        }
    }
}
