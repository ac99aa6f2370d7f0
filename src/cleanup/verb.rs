//! The real failures of a node, each with the action that undoes it.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::lab::{self, NodeStatus};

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

    /// Applies the action to a lab node. Returns the PID of its etcd, unless the action is about its link.
    pub(crate) fn apply(self, node: &lab::Node) -> Result<Option<u32>> {
        match self {
            Self::Kill => lab::kill(node).map(Some),
            Self::Stop => lab::stop(node).map(Some),
            Self::Start => lab::start(node).map(Some),
            Self::Pause => lab::pause(node).map(Some),
            Self::Resume => lab::resume(node).map(Some),
            Self::Unplug => lab::unplug(node).map(|()| None),
            Self::Plug => lab::plug(node).map(|()| None),
        }
    }

    /// Whether the action is possible for a lab node in this state, and has an effect.
    pub(crate) fn would_change(self, status: &NodeStatus) -> bool {
        let is_running = status.etcd.as_ref().is_some_and(|etcd| etcd.pid.is_some());
        let is_paused = status.etcd.as_ref().is_some_and(|etcd| etcd.paused);
        match self {
            Self::Kill | Self::Stop => is_running,
            Self::Start => status.etcd.is_some() && !is_running,
            Self::Pause => is_running && !is_paused,
            Self::Resume => is_paused,
            Self::Unplug => status.plugged == Some(true),
            Self::Plug => status.plugged == Some(false),
        }
    }
}
