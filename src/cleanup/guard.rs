//! The list of pending clean-up actions, mirrored in a helper process.
//!
//! Faults end with the runner's sockets, but a paused process stays paused. So the runner sends every change of the list
//! to a helper over a pipe. When the pipe closes, the helper executes what is left.

use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex, Weak};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::service::ServiceId;
use super::verb::Verb;
use crate::cluster::{KubePod, Via};
use crate::id::ProcessId;
use crate::linux::container::Control;
use crate::linux::container::launch::LaunchEngine;
use crate::linux::process::credentials::Credentials;
use crate::linux::process::privilege::{in_own_session, with_callers_file_limit};
use crate::linux::thread::lock;

/// The environment variable that only step commands get. Its value is unique to the run.
pub(crate) const MARKER: &str = "PLAYDEAD_RUN";
/// The same for the COMMAND of a fault, which keeps the [`MARKER`] of an enclosing run.
pub(super) const COMMAND_MARKER: &str = "PLAYDEAD_COMMAND";

/// A shell command with everything that another process needs to run it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Script {
    pub(crate) command: String,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) directory: PathBuf,
    pub(crate) via: Option<Via>,
    /// Whether the shell, or the program of `via`, runs as the user who called sudo.
    pub(crate) as_caller: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CleanupAction {
    /// Acts on `LAB/NODE`.
    Lab(String, Verb),
    /// Lets the engine act on this node's container.
    Container { node: String, container: String, control: Control },
    /// Lets kubectl act on this node's pod.
    Pod { node: String, pod: KubePod, control: Control },
    /// Runs a command of this node.
    Run(String, Script),
    /// Deletes a directory.
    Remove(PathBuf),
    /// Deletes a directory in which the users of a rootless engine's containers may own files.
    RemoveAsEngine { engine: LaunchEngine, directory: PathBuf },
    /// Removes a lab with its logs.
    RemoveLab(String),
    /// Ends the service of a drill, and removes its containers.
    RemoveService(ServiceId),
    /// Kills a process group.
    End(ProcessId),
    /// Ends processes that step commands have started.
    EndSteps(StepProcesses),
}

/// Selects processes of step commands, or of the COMMAND of a fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StepProcesses {
    /// The session of a local command. The runner does not reap its leader while this is pending, so the kernel cannot
    /// reuse the ID.
    Session(ProcessId),
    /// A local process with its start time, and its session if it leads one.
    Process { pid: ProcessId, started: u64 },
    /// The local processes with this `NAME=VALUE` in their environment.
    Marked(String),
    /// The marked processes of a remote node, which this script ends.
    Remote(Script),
}

impl StepProcesses {
    pub(crate) fn end_session(leader: ProcessId) -> CleanupAction {
        CleanupAction::EndSteps(Self::Session(leader))
    }
}

impl CleanupAction {
    pub(crate) fn node(&self) -> Option<&str> {
        match self {
            Self::Lab(node, _) | Self::Container { node, .. } | Self::Pod { node, .. } | Self::Run(node, _) => {
                node.rsplit('/').next()
            }
            Self::Remove(_)
            | Self::RemoveAsEngine { .. }
            | Self::RemoveLab(_)
            | Self::RemoveService(_)
            | Self::End(_)
            | Self::EndSteps(_) => None,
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
pub(crate) enum Message {
    Add(CleanupAction),
    Done(CleanupAction),
    /// The helper may need one of the caller's groups to reach the container engine.
    Caller(Credentials),
}

impl Message {
    pub(crate) fn apply(self, pending: &mut Vec<CleanupAction>) {
        match self {
            Self::Add(action) if pending.iter().any(|other| other.is_same(&action)) => {}
            Self::Add(action) => pending.push(action),
            Self::Done(action) => pending.retain(|other| !other.is_same(&action)),
            Self::Caller(credentials) => credentials.keep(),
        }
    }
}

/// The runner's side of the pipe, which closes when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Guard {
    helper: Arc<Mutex<Helper>>,
    /// The value of [`MARKER`] in this run.
    pub(crate) marker: String,
    /// The exited shells of step commands that have left processes in their sessions.
    pub(crate) unreaped: Arc<Mutex<Vec<ProcessId>>>,
}

struct Helper {
    child: Child,
    pipe: Option<ChildStdin>,
    pending: Vec<CleanupAction>,
}

/// The helpers of all guards of this process.
static HELPERS: Mutex<Vec<Weak<Mutex<Helper>>>> = Mutex::new(Vec::new());

/// The pending actions of all guards of this process.
pub(crate) fn all_pending() -> Vec<CleanupAction> {
    let mut pending = Vec::new();
    for helper in lock(&HELPERS).iter().filter_map(Weak::upgrade) {
        pending.extend(lock(&helper).pending.clone());
    }
    pending
}

impl Guard {
    /// The helper gets its own session and no marker, so that neither Ctrl-C nor the end of an enclosing run reaches it.
    pub(crate) fn start() -> Result<Self> {
        // A drill starts a helper for each lab. By then, an upgrade may have replaced the binary.
        let mut helper = Command::new("/proc/self/exe");
        with_callers_file_limit(helper.arg0("playdead"));
        in_own_session(&mut helper).arg("guard").stdin(Stdio::piped()).stdout(Stdio::null());
        helper.env_remove(MARKER).env_remove(COMMAND_MARKER);
        let mut child = helper.spawn().context("cannot start the cleanup process")?;
        let helper = Arc::new(Mutex::new(Helper { pipe: child.stdin.take(), child, pending: Vec::new() }));
        lock(&HELPERS).push(Arc::downgrade(&helper));
        let guard = Self {
            helper,
            marker: format!("{}-{:016x}", std::process::id(), fastrand::u64(..)),
            unreaped: Arc::default(),
        };
        if let Some(credentials) = Credentials::kept() {
            guard.send(Message::Caller(credentials.clone()))?;
        }
        Ok(guard)
    }

    /// Call this before doing what the action undoes, so that a crash in between leaves nothing behind.
    pub(crate) fn add(&self, action: CleanupAction) -> Result<()> {
        self.send(Message::Add(action))
    }

    pub(crate) fn done(&self, action: &CleanupAction) -> Result<()> {
        self.send(Message::Done(action.clone()))
    }

    /// Ends the helper at once, without any of the pending actions.
    pub(super) fn dismiss(&self) {
        let _ = lock(&self.helper).child.kill();
    }

    pub(crate) fn is_pending(&self, action: &CleanupAction) -> bool {
        lock(&self.helper).pending.iter().any(|other| other.is_same(action))
    }

    pub(crate) fn pending(&self) -> Vec<CleanupAction> {
        lock(&self.helper).pending.clone()
    }

    fn send(&self, message: Message) -> Result<()> {
        let mut helper = lock(&self.helper);
        let line = serde_json::to_string(&message)? + "\n";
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
