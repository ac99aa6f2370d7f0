//! The real failures of a node, each with the action that undoes it.

use serde::{Deserialize, Serialize};

/// An action on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Verb {
    Kill,
    Stop,
    Start,
    Pause,
    Resume,
    Unplug,
    Plug,
}

impl Verb {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Start => "start",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Unplug => "unplug",
            Self::Plug => "plug",
        }
    }

    /// Returns the action that undoes this one.
    pub(crate) fn undone_by(self) -> Option<Self> {
        match self {
            Self::Kill | Self::Stop => Some(Self::Start),
            Self::Pause => Some(Self::Resume),
            Self::Unplug => Some(Self::Plug),
            Self::Start | Self::Resume | Self::Plug => None,
        }
    }
}
