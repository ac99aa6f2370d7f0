//! Faults that last as long as this process or a command: signals, the command's end, its exit code.

use std::ffi::{OsStr, OsString};
use std::io;
use std::process::{self, Child, ExitStatus};

use anyhow::{Context, Result};
use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::unistd::{Pid, User};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook::iterator::{Handle, SignalsInfo};
use signal_hook::low_level::siginfo::{Cause, Origin};

use super::out;
use crate::cli::args::CommandArgs;
use crate::error::{Usage, shell_code};
use crate::linux::machine;
use crate::linux::privilege::{Privilege, in_own_session, is_on_terminal_of_root};

/// Signals that end a hold.
const ENDING: [i32; 4] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT];

/// Which of them are caught: who started this under `nohup` wants it to outlive the terminal.
pub(super) fn ending() -> impl Iterator<Item = i32> {
    ENDING.into_iter().filter(|signal| *signal != SIGHUP || !machine::ignores(SIGHUP))
}

/// Signals, caught from the moment on at which there is something to undo.
pub(super) struct Signals(SignalsInfo<WithOrigin>);

impl Signals {
    /// From now on they are collected instead of ending the process.
    pub(super) fn catch() -> Result<Self> {
        let caught: Vec<_> = ending().chain([SIGCHLD, SIGUSR1, SIGUSR2]).collect();
        let signals = SignalsInfo::new(&caught).context("cannot catch signals")?;
        // Whoever started this process may have blocked them, which it inherits.
        let unblocked: SigSet = caught.into_iter().filter_map(|signal| Signal::try_from(signal).ok()).collect();
        unblocked.thread_unblock().context("cannot unblock signals")?;
        Ok(Self(signals))
    }

    /// Whether one that ends a hold has come meanwhile.
    pub(super) fn have_ended(&mut self) -> bool {
        self.0.pending().any(|origin| ENDING.contains(&origin.signal))
    }

    /// What ends [`wait`](Self::wait) as a signal would.
    pub(super) fn closer(&self) -> Handle {
        self.0.handle()
    }

    /// Tells each that ends a hold, for ever.
    pub(super) fn each(mut self, mut tell: impl FnMut()) {
        self.0.forever().filter(|origin| ENDING.contains(&origin.signal)).for_each(|_| tell());
    }

    /// Waits for the first that ends a hold, and says which process has sent it: who waits would not know why it ended.
    pub(super) fn wait(&mut self) {
        let first = self.0.forever().find(|origin| ENDING.contains(&origin.signal));
        if let Some(process) = first.and_then(|origin| origin.process) {
            out::note(&format!("process {} has ended this, as `playdead heal` does", process.pid));
        }
    }

    /// Waits for the end of a child and passes signals on to it; `at_end` is told at the first that ends a hold: whatever the
    /// child does with it, who ends playdead wants the fault gone now.
    fn wait_for(&mut self, child: &mut Child, own_session: bool, mut at_end: impl FnMut()) -> io::Result<ExitStatus> {
        loop {
            for origin in self.0.wait().collect::<Vec<_>>() {
                if ENDING.contains(&origin.signal) {
                    at_end();
                }
                pass_on(child, &origin, own_session);
            }
            if let Some(status) = child.try_wait()? {
                return Ok(status);
            }
        }
    }
}

/// How a command ended.
pub(super) struct Exit {
    /// As a shell reports it.
    pub(super) code: u8,
    /// Whether a signal healed the fault before the command ended.
    pub(super) is_interrupted: bool,
}

/// A command that is run while a fault is active.
pub(super) struct Command {
    program: OsString,
    arguments: Vec<OsString>,
    privilege: Privilege,
    /// Whether it has a session of its own, and so no terminal of ours.
    own_session: bool,
}

impl Command {
    /// The words after `--`, if any. Fails if the user is not known.
    pub(super) fn new(typed: &CommandArgs) -> Result<Option<Self>> {
        let Some((program, arguments)) = typed.command.split_first() else {
            // Clap does not ask for what conflicts with `--for`.
            if typed.require_hits || typed.privileged || typed.user.is_some() {
                let why = "--require-hits, --user and --privileged are about a COMMAND: give one behind --";
                return Err(Usage(why.into()).into());
            }
            return Ok(None);
        };
        if program.is_empty() {
            return Err(Usage("the command after -- is empty".into()).into());
        }
        let (program, arguments, privilege) = (program.clone(), arguments.to_vec(), privilege(typed)?);
        // Else it could type into the shell of root that this was typed in.
        let own_session = typed.user.is_some() || (privilege.user().is_some() && is_on_terminal_of_root());
        Ok(Some(Self { program, arguments, privilege, own_session }))
    }

    /// What is given to `--then`: it stops the process that the fault is about, and so has the rights of playdead.
    pub(super) fn shell(command: &OsStr) -> Self {
        let arguments = vec!["-c".into(), command.to_owned()];
        Self { program: "sh".into(), arguments, privilege: Privilege::Kept, own_session: false }
    }

    /// Runs the command, and calls `heal` once: when the command exits, or at the first terminating signal.
    pub(super) fn run_then_heal<T>(self, signals: &mut Signals, heal: impl FnOnce() -> T) -> Result<(Exit, T)> {
        let (mut heal, mut healed_early) = (Some(heal), None);
        let code = self.run(signals, || {
            if let Some(heal) = heal.take() {
                healed_early = Some(heal());
            }
        })?;
        let exit = Exit { code, is_interrupted: healed_early.is_some() };
        Ok((exit, heal.map(|heal| heal()).or(healed_early).context("the fault was not healed")?))
    }

    /// Runs it and passes signals on to it; `at_end` is told of each that tells this process to end. Gives its exit code as a
    /// shell would.
    pub(super) fn run(self, signals: &mut Signals, at_end: impl FnMut()) -> Result<u8> {
        match self.spawn() {
            Ok(mut child) => Ok(shell_code(signals.wait_for(&mut child, self.own_session, at_end)?)),
            Err(error) => Ok(not_started(&self.program, &error)),
        }
    }

    fn spawn(&self) -> io::Result<Child> {
        let mut command = process::Command::new(&self.program);
        self.privilege.apply(command.args(&self.arguments));
        if self.own_session {
            in_own_session(&mut command);
        }
        command.spawn()
    }
}

/// What COMMAND keeps: no more than the user who stands behind it, unless asked.
fn privilege(typed: &CommandArgs) -> Result<Privilege> {
    Ok(match &typed.user {
        _ if typed.privileged => Privilege::Kept,
        Some(name) => Privilege::Dropped(Some(find_user(name)?)),
        None => Privilege::of_caller()?,
    })
}

fn find_user(name: &str) -> Result<User> {
    let by_id = name.parse().ok().and_then(|uid| User::from_uid(nix::unistd::Uid::from_raw(uid)).ok().flatten());
    let found = by_id.or(User::from_name(name).context("cannot read the list of users")?);
    found.ok_or_else(|| Usage(format!("--user {name}: there is no such user")).into())
}

/// What a terminal sends goes to the whole foreground group, so a command of the same session has had it already.
fn pass_on(child: &Child, origin: &Origin, own_session: bool) {
    let is_from_terminal = matches!(origin.cause, Cause::Kernel);
    if origin.signal == SIGCHLD || (is_from_terminal && !own_session) {
        return;
    }
    if let Ok(signal) = Signal::try_from(origin.signal) {
        let pid = Pid::from_raw(child.id().cast_signed());
        // It may just have ended, and has not been waited for, so its id is still its own.
        let _ = if is_from_terminal { killpg(pid, signal) } else { kill(pid, signal) };
    }
}

/// Says why, and gives the code of a shell for a command that it cannot run.
pub(super) fn not_started(program: &OsString, error: &io::Error) -> u8 {
    out::error(&format!("cannot run {}: {error}", program.display()));
    if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 }
}
