//! Runs the commands that a fault subcommand starts, and forwards signals to them.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal};
use std::os::unix::process::ExitStatusExt;
use std::process::{self, Child};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, User, geteuid};
use signal_hook::consts::{SIGCHLD, SIGINT};
use signal_hook::low_level::siginfo::{Cause, Origin};

use super::privileges::is_other_namespace;
use super::{out, sudo_enter};
use crate::cleanup::command::CommandGuard;
use crate::cli::args::CommandArgs;
use crate::cluster::Cluster;
use crate::error::{NOT_EXECUTABLE, NOT_FOUND, Usage, shell_code};
use crate::fault::ProgramScope;
use crate::id::ProcessId;
use crate::lab;
use crate::linux::process::child::spawn_prepared;
use crate::linux::process::privilege::{Privilege, in_own_session, is_on_terminal_of_root, sudo_user};
use crate::linux::process::signals::{Signals, is_wake, note_ctrl_c};
use crate::linux::process::table::ProcessTable;
use crate::ops::{Executor, Inside, TargetSelector, Targets};
use crate::session::sudo;

const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A command that is run while a fault is active.
pub(super) struct Command {
    program: OsString,
    arguments: Vec<OsString>,
    privilege: Privilege,
    /// Whether the command runs in a new session, detached from playdead's terminal.
    own_session: bool,
    /// `None` means playdead's own namespace.
    inside: Option<Inside>,
    /// Whether that namespace had no process before the command started.
    was_target_empty: bool,
}

impl Command {
    /// Builds the command from the arguments after `--`, if any. Fails if `--user` is unknown.
    pub(super) fn new(args: &CommandArgs) -> Result<Option<Self>> {
        let Some((program, arguments)) = args.command.split_first() else {
            // Clap does not enforce `requires = "command"` when the conflicting `--hold` is present.
            if args.inside || args.privileged || args.user.is_some() {
                let message = "--inside, --user and --privileged need a COMMAND; add one after `--`";
                return Err(Usage(message.into()).into());
            }
            return Ok(None);
        };
        check_program(&args.command)?;
        let privilege = privilege(args.user.as_deref(), args.privileged)?;
        // On a shared terminal, an unprivileged command could inject input into the calling root shell.
        let own_session = args.user.is_some() || (privilege.user().is_some() && is_on_terminal_of_root());
        Ok(Some(Self {
            program: program.clone(),
            arguments: arguments.to_vec(),
            privilege,
            own_session,
            inside: None,
            was_target_empty: false,
        }))
    }

    /// Whether the command runs as root without capabilities. Unlike another user, it cannot gain any from a program file.
    pub(super) fn is_root_without_capabilities(&self) -> bool {
        self.privilege == Privilege::Dropped(None) && geteuid().is_root()
    }

    /// Makes the command run in the namespace of `place`. Fails now if that would need sudo, and sudo refuses.
    pub(super) fn move_into(&mut self, executor: &Executor, place: TargetSelector) -> Result<()> {
        self.inside = Some(executor.find_inside(place)?);
        self.was_target_empty = self.is_target_empty();
        if sudo::is_needed()? {
            sudo_enter::sudo_command()?;
        }
        Ok(())
    }

    /// Whether the target had no process before the command, and has none after it. Call this once it has exited.
    pub(super) fn was_alone_in_target(&self) -> bool {
        self.was_target_empty && self.is_target_empty()
    }

    fn is_target_empty(&self) -> bool {
        let Some(inside) = &self.inside else { return false };
        inside.open().and_then(|ns| ns.id()).is_ok_and(|id| ProcessTable::default().is_netns_empty(id))
    }

    /// Builds the `--then` command. It keeps playdead's privileges because it has to stop the peer process.
    pub(super) fn shell(command: &OsStr) -> Self {
        let arguments = vec!["-c".into(), command.to_owned()];
        Self {
            program: "sh".into(),
            arguments,
            privilege: Privilege::Kept,
            own_session: false,
            inside: None,
            was_target_empty: false,
        }
    }

    /// Starts the command in the fault's scope, if there is one. If the program cannot be executed, reports that and
    /// returns a command that has already exited.
    pub(super) fn start(&self, executor: &Executor, scope: Option<&ProgramScope>) -> Result<Running> {
        let prepare = |pid| scope.map_or(Ok(()), |scope| executor.add_to_scope(scope, pid));
        let spawn = |command: &mut process::Command| {
            if scope.is_some() { spawn_prepared(command, prepare) } else { Ok(command.spawn()) }
        };
        let guard = CommandGuard::start()?;
        let (marker, value) = guard.variable();
        let mut command = self.build();
        command.env(marker, value);

        let spawned = match &self.inside {
            Some(inside) if sudo::is_needed()? => {
                let (child, pid) = sudo_enter::spawn(inside, &self.program, &self.arguments, (marker, value), prepare)?;
                guard.follow(pid.into())?;
                return Ok(Running::Child { child, pid, own_session: false, guard });
            }
            Some(inside) => {
                let ns = inside.open()?;
                lab::unset_proxies_in(&ns, &mut command);
                ns.run_with_etc(|| spawn(&mut command))?
            }
            None => spawn(&mut command),
        };
        Ok(match spawned? {
            Ok(child) => {
                let pid = ProcessId::of_child(&child);
                guard.follow(pid)?;
                Running::Child { pid: pid.into(), child, own_session: self.own_session, guard }
            }
            Err(error) => Running::Exited(not_started(&self.program, &error)),
        })
    }

    fn build(&self) -> process::Command {
        let mut command = process::Command::new(&self.program);
        self.privilege.apply(command.args(&self.arguments));
        if self.own_session {
            in_own_session(&mut command);
        }
        command
    }
}

/// A command that was started. Exit codes are those that a shell would report.
pub(super) enum Running {
    Child {
        child: Child,
        /// The process that gets the signals. It differs from `child` if that is sudo.
        pid: Pid,
        own_session: bool,
        guard: CommandGuard,
    },
    Exited(u8),
}

impl Running {
    /// Waits for the exit code and forwards signals. `on_signal` gets each signal first, because the fault
    /// must be healed immediately even if the command ignores it.
    pub(super) fn wait(&mut self, signals: &mut Signals, on_signal: impl FnMut(&Origin)) -> Result<u8> {
        self.wait_until(signals, None, on_signal)?.context("internal error: a wait without a deadline timed out")
    }

    /// Like [`wait`](Self::wait), but returns `None` if the command still runs at the deadline.
    pub(super) fn wait_until(
        &mut self,
        signals: &mut Signals,
        deadline: Option<Instant>,
        mut on_signal: impl FnMut(&Origin),
    ) -> Result<Option<u8>> {
        loop {
            let (child, pid, own_session, guard) = match self {
                Self::Child { child, pid, own_session, guard } => (child, *pid, *own_session, guard),
                Self::Exited(code) => return Ok(Some(*code)),
            };
            for origin in signals.drain() {
                on_signal(&origin);
                forward_signal(pid, &origin, own_session);
            }
            if let Some(status) = child.try_wait()? {
                // sudo gives the command its own terminal, so Ctrl-C reaches only the command. sudo then dies of it.
                let is_sudo = child.id() != pid.as_raw().cast_unsigned();
                if is_sudo && status.signal() == Some(SIGINT) && io::stdin().is_terminal() {
                    note_ctrl_c();
                }
                guard.release();
                *self = Self::Exited(shell_code(status));
            } else if !signals.sleep(deadline) {
                return Ok(None);
            }
        }
    }

    /// Sends SIGTERM, and SIGKILL if the command does not exit in time.
    pub(super) fn stop(&mut self, signals: &mut Signals) -> Result<()> {
        for signal in [Signal::SIGTERM, Signal::SIGKILL] {
            if let Self::Child { pid, .. } = self {
                let _ = kill(*pid, signal);
            }
            self.wait_until(signals, Some(Instant::now() + STOP_TIMEOUT), |_| {})?;
        }
        Ok(())
    }
}

/// Rules see only the sockets of their own namespace, so a command that stays in playdead's would never be affected.
pub(super) fn check_scope_target(
    cluster: &Cluster,
    scope: Option<&ProgramScope>,
    selectors: &[TargetSelector],
) -> Result<(), Usage> {
    let is_elsewhere = |place: &TargetSelector| !place.is_remote(cluster) && is_other_namespace(cluster, place);
    if matches!(scope, Some(ProgramScope::Command(_))) && selectors.iter().any(is_elsewhere) {
        return Err(Usage(
            "--scope command applies in the network namespace where COMMAND runs; add --inside, or omit the target"
                .into(),
        ));
    }
    Ok(())
}

/// The only one of `selectors`, for `--inside`.
pub(super) fn inside_target(cluster: &Cluster, selectors: &[TargetSelector]) -> Result<TargetSelector> {
    let [place] = selectors else { bail!(Usage(Inside::NEEDS_ONE_TARGET.into())) };
    // The fault looks up a role when it is injected, and could then choose another node than the command.
    if let Some(role) = place.node().filter(|name| cluster.role(name).is_some()) {
        bail!(Usage(format!(
            "--inside needs a node's name, not the role {role}; nodes: {}",
            cluster.names().join(", ")
        )));
    }
    if place.is_remote(cluster) {
        Targets::open(cluster, selectors)?.require_local("--inside")?;
    }
    Ok(place.clone())
}

pub(super) fn check_program(command: &[OsString]) -> Result<(), Usage> {
    if command.first().is_some_and(|program| program.is_empty()) {
        return Err(Usage("COMMAND is an empty string; check for an empty shell variable".into()));
    }
    Ok(())
}

/// COMMAND gets only the invoking user's privileges, unless `--user` or `--privileged` is given.
pub(super) fn privilege(user: Option<&str>, is_privileged: bool) -> Result<Privilege> {
    Ok(match user {
        _ if is_privileged => Privilege::Kept,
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
fn forward_signal(pid: Pid, origin: &Origin, own_session: bool) {
    let is_from_terminal = matches!(origin.cause, Cause::Kernel);
    if origin.signal == SIGCHLD || is_wake(origin) || (is_from_terminal && !own_session) {
        return;
    }
    if let Ok(signal) = Signal::try_from(origin.signal) {
        // The child may have exited, but it has not been reaped, so its PID cannot have been reused. sudo exits as soon
        // as it has reaped its command.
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
