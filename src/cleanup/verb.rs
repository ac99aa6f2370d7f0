//! The real failures of a node, each with the action that undoes it.

use anyhow::Result;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::id::ProcessId;
use crate::lab::{self, NodeStatus};

/// An action on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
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
        self.into()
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
    pub(crate) fn apply(self, node: &lab::Node) -> Result<Option<ProcessId>> {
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

    /// Whether this action undoes a failure that the lab node has.
    pub(crate) fn repairs(self, status: &NodeStatus) -> bool {
        match self {
            Self::Start => status.etcd.as_ref().is_some_and(|etcd| etcd.pid.is_none()),
            Self::Resume => status.etcd.as_ref().is_some_and(|etcd| etcd.paused),
            Self::Plug => status.plugged == Some(false),
            Self::Kill | Self::Stop | Self::Pause | Self::Unplug => false,
        }
    }

    pub(crate) fn is_failure(self) -> bool {
        self.undone_by().is_some()
    }
}
