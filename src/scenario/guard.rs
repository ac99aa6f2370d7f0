//! The list of pending clean-up actions, mirrored in a helper process.
//!
//! Faults end with the runner's sockets, but a paused process stays paused. So the runner sends every change of the list
//! to a helper over a pipe. When the pipe closes, the helper executes what is left.

use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::file::Verb;
use crate::cluster::Via;
use crate::linux::container::Control;

/// A shell command with everything that another process needs to run it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Script {
    pub(super) command: String,
    pub(super) env: BTreeMap<String, String>,
    pub(super) directory: PathBuf,
    pub(super) via: Option<Via>,
    /// Whether the shell, or the program of `via`, runs as the user who called sudo.
    pub(super) as_caller: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum CleanupAction {
    /// Acts on `LAB/NODE`.
    Lab(String, Verb),
    /// Lets the engine act on this node's container.
    Container { node: String, container: String, control: Control },
    /// Runs a command of this node.
    Run(String, Script),
    /// Deletes a directory.
    Remove(PathBuf),
    /// Kills a process group.
    End(u32),
}

impl CleanupAction {
    pub(super) fn node(&self) -> Option<&str> {
        match self {
            Self::Lab(node, _) | Self::Container { node, .. } | Self::Run(node, _) => node.rsplit('/').next(),
            Self::Remove(_) | Self::End(_) => None,
        }
    }

    /// Ignores the environment, because a node's address can change.
    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Run(node, script), Self::Run(other_node, other)) => {
                node == other_node && script.command == other.command
            }
            _ => self == other,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    Add(CleanupAction),
    Done(CleanupAction),
}

impl Message {
    pub(super) fn apply(self, pending: &mut Vec<CleanupAction>) {
        match self {
            Self::Add(action) if pending.iter().any(|other| other.is_same(&action)) => {}
            Self::Add(action) => pending.push(action),
            Self::Done(action) => pending.retain(|other| !other.is_same(&action)),
        }
    }
}

/// The runner's side of the pipe, which closes when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Guard(Arc<Mutex<Helper>>);

struct Helper {
    child: Child,
    pipe: Option<ChildStdin>,
    pending: Vec<CleanupAction>,
}

impl Guard {
    /// The helper gets its own process group, so that Ctrl-C does not reach it.
    pub(super) fn start() -> Result<Self> {
        let mut helper = Command::new(std::env::current_exe().context("cannot find the playdead executable")?);
        helper.arg("guard").process_group(0).stdin(Stdio::piped()).stdout(Stdio::null());
        let mut child = helper.spawn().context("cannot start the cleanup process")?;
        Ok(Self(Arc::new(Mutex::new(Helper { pipe: child.stdin.take(), child, pending: Vec::new() }))))
    }

    fn lock(&self) -> MutexGuard<'_, Helper> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Call this before doing what the action undoes, so that a crash in between leaves nothing behind.
    pub(super) fn add(&self, action: CleanupAction) -> Result<()> {
        self.send(Message::Add(action))
    }

    pub(super) fn done(&self, action: &CleanupAction) -> Result<()> {
        self.send(Message::Done(action.clone()))
    }

    pub(super) fn is_pending(&self, action: &CleanupAction) -> bool {
        self.lock().pending.iter().any(|other| other.is_same(action))
    }

    pub(super) fn pending(&self) -> Vec<CleanupAction> {
        self.lock().pending.clone()
    }

    fn send(&self, message: Message) -> Result<()> {
        let (mut helper, line) = (self.lock(), serde_json::to_string(&message)? + "\n");
        message.apply(&mut helper.pending);
        let pipe = helper.pipe.as_mut().context("the cleanup process has exited")?;
        pipe.write_all(line.as_bytes()).context("the cleanup process has exited")
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        self.pipe = None;
        let _ = self.child.wait();
    }
}
