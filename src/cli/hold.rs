//! Signal handling and child processes for faults that last as long as this process or a command.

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
use crate::error::{NOT_EXECUTABLE, NOT_FOUND, Usage, shell_code};
use crate::linux::machine;
use crate::linux::privilege::{Privilege, in_own_session, is_on_terminal_of_root, sudo_user};

const TERMINATING_SIGNALS: [i32; 4] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT];

/// The terminating signals to catch. An ignored SIGHUP stays ignored, so that `nohup` works.
pub(super) fn terminating_signals() -> impl Iterator<Item = i32> {
    TERMINATING_SIGNALS.into_iter().filter(|signal| *signal != SIGHUP || !machine::ignores(SIGHUP))
}

/// Catches signals so that the process can clean up before it exits.
pub(super) struct Signals(SignalsInfo<WithOrigin>);

impl Signals {
    /// Installs handlers that queue signals instead of terminating the process.
    pub(super) fn catch() -> Result<Self> {
        let caught: Vec<_> = terminating_signals().chain([SIGCHLD, SIGUSR1, SIGUSR2]).collect();
        let signals = SignalsInfo::new(&caught).context("cannot catch signals")?;
        // The signal mask inherited from the parent may block them.
        let unblocked: SigSet = caught.into_iter().filter_map(|signal| Signal::try_from(signal).ok()).collect();
        unblocked.thread_unblock().context("cannot unblock signals")?;
        Ok(Self(signals))
    }

    /// Drains the pending signals and returns whether one was a terminating signal.
    pub(super) fn was_terminated(&mut self) -> bool {
        self.0.pending().any(|origin| TERMINATING_SIGNALS.contains(&origin.signal))
    }

    /// Returns a handle that interrupts [`wait`](Self::wait) when closed.
    pub(super) fn closer(&self) -> Handle {
        self.0.handle()
    }

    /// Blocks forever, calling `on_terminate` for each terminating signal.
    pub(super) fn each(mut self, mut on_terminate: impl FnMut()) {
        self.0.forever().filter(|origin| TERMINATING_SIGNALS.contains(&origin.signal)).for_each(|_| on_terminate());
    }

    /// Waits for a terminating signal, and prints the sender's PID so that the user knows why the fault ended.
    pub(super) fn wait(&mut self) {
        let first = self.0.forever().find(|origin| TERMINATING_SIGNALS.contains(&origin.signal));
        if let Some(process) = first.and_then(|origin| origin.process) {
            out::note(&format!("healing after a signal from process {} (e.g. `playdead heal`)", process.pid));
        }
    }

    /// Waits for the child to exit and forwards signals to it. Terminating signals call `on_terminate` first, because
    /// the fault must be healed immediately even if the child ignores them.
    fn wait_for(
        &mut self,
        child: &mut Child,
        own_session: bool,
        mut on_terminate: impl FnMut(),
    ) -> io::Result<ExitStatus> {
        loop {
            for origin in self.0.wait().collect::<Vec<_>>() {
                if TERMINATING_SIGNALS.contains(&origin.signal) {
                    on_terminate();
                }
                forward_signal(child, &origin, own_session);
            }
            if let Some(status) = child.try_wait()? {
                return Ok(status);
            }
        }
    }
}

/// How a command ended.
pub(super) struct Exit {
    /// The exit code as a shell would report it.
    pub(super) code: u8,
    /// Whether a signal healed the fault before the command ended.
    pub(super) is_interrupted: bool,
}

/// A command that is run while a fault is active.
pub(super) struct Command {
    program: OsString,
    arguments: Vec<OsString>,
    privilege: Privilege,
    /// Whether the command runs in a new session, detached from playdead's terminal.
    own_session: bool,
}

impl Command {
    /// Builds the command from the arguments after `--`, if any. Fails if `--user` is unknown.
    pub(super) fn new(args: &CommandArgs) -> Result<Option<Self>> {
        let Some((program, arguments)) = args.command.split_first() else {
            // Clap does not enforce `requires = "command"` when the conflicting `--for` is present.
            if args.require_hits || args.privileged || args.user.is_some() {
                let message = "--require-hits, --user and --privileged need a COMMAND; add one after `--`";
                return Err(Usage(message.into()).into());
            }
            return Ok(None);
        };
        if program.is_empty() {
            return Err(Usage("COMMAND is an empty string; check for an empty shell variable".into()).into());
        }
        let (program, arguments, privilege) = (program.clone(), arguments.to_vec(), privilege(args)?);
        // On a shared terminal, an unprivileged command could inject input into the calling root shell.
        let own_session = args.user.is_some() || (privilege.user().is_some() && is_on_terminal_of_root());
        Ok(Some(Self { program, arguments, privilege, own_session }))
    }

    /// Builds the `--then` command. It keeps playdead's privileges because it has to stop the peer process.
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
                // An interactive command may survive Ctrl-C and keep running.
                out::note("interrupted; waiting for the command to exit");
            }
        })?;
        let exit = Exit { code, is_interrupted: healed_early.is_some() };
        Ok((exit, heal.map(|heal| heal()).or(healed_early).context("the fault was not healed")?))
    }

    /// Runs the command, forwards signals to it and calls `on_terminate` for each terminating signal. Returns the exit
    /// code as a shell would report it.
    pub(super) fn run(self, signals: &mut Signals, on_terminate: impl FnMut()) -> Result<u8> {
        match self.spawn() {
            Ok(mut child) => Ok(shell_code(signals.wait_for(&mut child, self.own_session, on_terminate)?)),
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

/// COMMAND gets only the invoking user's privileges, unless `--user` or `--privileged` is given.
fn privilege(args: &CommandArgs) -> Result<Privilege> {
    Ok(match &args.user {
        _ if args.privileged => Privilege::Kept,
        Some(name) => Privilege::Dropped(Some(find_user(name)?)),
        None => Privilege::of_caller()?,
    })
}

fn find_user(name: &str) -> Result<User> {
    let by_id = name.parse().ok().and_then(|uid| User::from_uid(nix::unistd::Uid::from_raw(uid)).ok().flatten());
    let found = by_id.or(User::from_name(name).context("cannot read the user database")?);
    found.ok_or_else(|| Usage(format!("--user: unknown user {name:?}")).into())
}

/// Terminal signals go to the whole foreground process group, so a child in the same session has already received them.
fn forward_signal(child: &Child, origin: &Origin, own_session: bool) {
    let is_from_terminal = matches!(origin.cause, Cause::Kernel);
    if origin.signal == SIGCHLD || (is_from_terminal && !own_session) {
        return;
    }
    if let Ok(signal) = Signal::try_from(origin.signal) {
        let pid = Pid::from_raw(child.id().cast_signed());
        // The child may have exited, but it has not been reaped, so its PID cannot have been reused.
        let _ = if is_from_terminal { killpg(pid, signal) } else { kill(pid, signal) };
    }
}

/// Reports a spawn error and returns the exit code that a shell would use for it.
pub(super) fn not_started(program: &OsString, error: &io::Error) -> u8 {
    let is_not_found = error.kind() == io::ErrorKind::NotFound;
    let is_under_sudo = matches!(sudo_user(), Ok(Some(_)));
    let hint = if is_not_found && is_under_sudo { "; note that sudo replaces your PATH" } else { "" };
    out::error(&format!("cannot run {}: {error}{hint}", program.display()));
    if is_not_found { NOT_FOUND } else { NOT_EXECUTABLE }
}
