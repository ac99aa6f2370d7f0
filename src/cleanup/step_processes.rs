//! Ends the processes that step commands leave running, such as a server that was started with `&`.
//!
//! A process belongs to a step if it is in the session of the step's shell, or has the run's [`MARKER`] in its
//! environment. The session finds a process that has cleared or overwritten its environment, and the marker finds one
//! that has called `setsid`. A child in its parent's session belongs to the step too. Remote nodes are searched only
//! for the marker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context, Error, Result, bail};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Pid, getsid};

use super::cancel::CancelToken;
use super::guard::{CleanupAction, Guard, MARKER, Script, StepProcesses};
use super::timeouts::{KILL_TIMEOUT, TERM_GRACE_PERIOD};
use crate::error::all_of;
use crate::id::ProcessId;
use crate::linux::process::child::poll_until;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{self, Stat};
use crate::linux::thread::{at_once, lock};

/// Ends the processes that have `$variable` in their environment, with a grace period of `$seconds`.
const REMOTE_SCRIPT: &str = r#"command -v grep >/dev/null || { echo "grep is not installed" >&2; exit 127; }
signal() {
  files=$(grep -lsF "$variable" /proc/[0-9]*/environ)
  [ -n "$files" ] || exit 0
  for file in $files; do
    pid=${file#/proc/}
    for name; do kill -s "$name" "${pid%/*}" 2>/dev/null; done
  done
}
signal TERM CONT
while sleep 1; [ $((seconds -= 1)) -gt 0 ]; do signal; done
signal KILL
exit 0"#;

impl Guard {
    /// Adds the marker to a step's script, and registers the clean-up on the host where it will run.
    pub(crate) fn mark(&self, script: &mut Script) -> Result<()> {
        let variable = format!("{MARKER}={}", self.marker);
        let processes = if script.via.is_some() {
            // These variables are not exported, because the clean-up script would then match its own process.
            let command = format!("variable={variable} seconds={}\n{REMOTE_SCRIPT}", TERM_GRACE_PERIOD.as_secs());
            StepProcesses::Remote(Script { command, env: BTreeMap::new(), ..script.clone() })
        } else {
            StepProcesses::Marked(variable)
        };
        script.env.insert(MARKER.into(), self.marker.clone());
        self.add(CleanupAction::EndSteps(processes))
    }

    /// Takes over the exited shell of a step, and reaps all such shells that have no process left in their session.
    pub(crate) fn reap_when_session_is_empty(&self, leader: ProcessId) {
        let mut unreaped = lock(&self.unreaped);
        unreaped.push(leader);
        // This runs after every command, and `getsid` is much cheaper than reading a file per process.
        let session_of = |pid: ProcessId| getsid(Some(pid.into())).ok().map(ProcessId::from);
        let is_running = |pid| Stat::of(pid).is_some_and(|stat| !stat.has_exited());
        let in_use: BTreeSet<_> = ProcessTable::default()
            .pids()
            .iter()
            .copied()
            .filter_map(|pid| session_of(pid).filter(|session| unreaped.contains(session) && is_running(pid)))
            .collect();
        for leader in unreaped.extract_if(.., |leader| !in_use.contains(leader)) {
            let _ = self.done(&StepProcesses::end_session(leader));
            let _ = waitpid(Pid::from(leader), Some(WaitPidFlag::WNOHANG));
        }
    }
}

pub(crate) struct Errors {
    pub(crate) local: Option<Error>,
    pub(crate) remote: Vec<Error>,
}

impl Errors {
    pub(super) fn into_result(self) -> Result<()> {
        all_of(self.local.into_iter().chain(self.remote).collect())
    }
}

/// Executes the [`CleanupAction::EndSteps`] among `actions`. All local processes share one grace period.
pub(crate) fn end(actions: &[CleanupAction], cancel: &CancelToken) -> Errors {
    let mut local = Local::default();
    let mut remote = Vec::new();
    for action in actions {
        match action {
            CleanupAction::EndSteps(StepProcesses::Session(leader)) => local.sessions.extend([*leader]),
            CleanupAction::EndSteps(StepProcesses::Process { pid, started }) => local.add(*pid, *started),
            CleanupAction::EndSteps(StepProcesses::Marked(variable)) => local.variable = Some(variable),
            CleanupAction::EndSteps(StepProcesses::Remote(script)) => remote.push(|| end_remote(script, cancel)),
            _ => {}
        }
    }
    Errors { local: local.end().err(), remote: at_once(remote).into_iter().filter_map(Result::err).collect() }
}

fn end_remote(script: &Script, cancel: &CancelToken) -> Result<()> {
    let via = script.via.as_ref().map_or_default(ToString::to_string);
    script
        .run_named("the cleanup script", None, cancel)
        .with_context(|| format!("processes of steps may remain on `{via}`"))
}

/// The processes of steps on this host.
#[derive(Default)]
struct Local<'a> {
    sessions: BTreeSet<ProcessId>,
    variable: Option<&'a str>,
    /// The result of the last scan. An exiting process loses its environment before it closes its sockets.
    running: BTreeMap<ProcessId, Stat>,
}

impl Local<'_> {
    fn add(&mut self, pid: ProcessId, started: u64) {
        let Some(stat) = Stat::of(pid).filter(|stat| stat.started == started) else { return };
        if stat.session == pid {
            self.sessions.insert(pid);
        }
        self.running.insert(pid, stat);
    }

    fn end(mut self) -> Result<()> {
        if self.sessions.is_empty() && self.variable.is_none() {
            return Ok(());
        }
        self.scan();
        // A stopped process handles SIGTERM only after SIGCONT.
        self.signal(Signal::SIGTERM);
        self.signal(Signal::SIGCONT);
        poll_until(Instant::now() + TERM_GRACE_PERIOD, || self.running.is_empty() || self.scan());
        poll_until(Instant::now() + KILL_TIMEOUT, || {
            self.signal(Signal::SIGKILL);
            self.running.is_empty() || self.scan()
        });
        if let Some((pid, Stat { name, .. })) = self.running.first_key_value() {
            bail!("cannot end process {pid} ({name}), which a command has started; kill it as root");
        }
        Ok(())
    }

    /// Finds the running processes, and returns true if there are none.
    fn scan(&mut self) -> bool {
        let belongs = |pid: ProcessId, stat: &Stat| {
            self.sessions.contains(&stat.session)
                || self.running.get(&pid).is_some_and(|known| known.started == stat.started)
                || self.variable.is_some_and(|variable| process::has_variable(pid, variable))
        };
        let table = ProcessTable::default();
        let all = table.running();
        let roots: Vec<_> = all.keys().copied().filter(|pid| belongs(*pid, &all[pid])).collect();
        let has_left_session = |child: ProcessId| all[&child].session != all[&all[&child].parent].session;
        let found = table.with_descendants(&roots, has_left_session);
        self.running = found.into_iter().map(|pid| (pid, all[&pid].clone())).collect();

        // Once the runner has died, only the members of a session keep its ID reserved.
        self.sessions.retain(|session| self.running.values().any(|stat| stat.session == *session));
        self.running.is_empty()
    }

    /// Signals each process once. A signal to a shell's group also reaches the children forked since the scan.
    fn signal(&self, signal: Signal) {
        for session in &self.sessions {
            let _ = killpg(Pid::from(*session), signal);
        }
        for (pid, stat) in self.running.iter().filter(|(_, stat)| !self.sessions.contains(&stat.group)) {
            if Stat::of(*pid).is_some_and(|now| now.started == stat.started) {
                let _ = kill(Pid::from(*pid), signal);
            }
        }
    }
}
