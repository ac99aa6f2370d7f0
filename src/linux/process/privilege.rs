//! Controls the privileges of the programs that playdead starts.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use nix::sys::prctl::set_no_new_privs;
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::unistd::{Gid, Uid, User, geteuid, getppid, getsid, setfsgid, setfsuid, setsid};
use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities, set_thread_groups};

use super::credentials::Credentials;
use super::{environment, file_limit};
use crate::linux::rights::Rights;
use crate::linux::thread::on_own_thread;

/// The privileges that a started program inherits from this process.
#[derive(Debug, Clone, PartialEq)]
pub enum Privilege {
    /// All privileges.
    Kept,
    /// No capabilities. With a user, the program also gets that user's ID, groups, `HOME`, `USER` and `LOGNAME`, and
    /// can do whatever that user can, including sudo. A program that stays root cannot regain capabilities
    /// (`no_new_privs`), but still owns root's files.
    Dropped(Option<User>),
}

impl Privilege {
    /// Drops privileges, and switches to the user who called sudo if there is one.
    ///
    /// # Errors
    /// Fails if `SUDO_UID` is not a known user.
    pub fn of_caller() -> Result<Self> {
        sudo_user().map(Self::Dropped)
    }

    /// Drops privileges if the program was chosen by the user who called sudo, and keeps them if root chose it.
    ///
    /// # Errors
    /// As [`of_caller`](Self::of_caller).
    pub fn of_caller_if(is_callers: bool) -> Result<Self> {
        if is_callers { Self::of_caller() } else { Ok(Self::Kept) }
    }

    /// The user that a program changes to.
    pub fn user(&self) -> Option<&User> {
        if let Self::Dropped(user) = self { user.as_ref() } else { None }
    }

    /// Applies these privileges and the caller's limit on open files to the command. Starting it fails if this process
    /// may not switch to the user.
    pub fn apply<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        with_callers_file_limit(command);
        let Self::Dropped(user) = self else { return command };
        if let Some(variables) = user.as_ref().and_then(environment::kept_for) {
            environment::inherit(command, variables);
        } else if let Some(user) = user {
            command.env("HOME", &user.dir).env("USER", &user.name).env("LOGNAME", &user.name);
        }
        let switch_user = user.as_ref().map(|user| Credentials::of(user).into_switch());
        before_exec(command, move || {
            if let Some(switch_user) = &switch_user {
                switch_user()?;
            }
            drop_capabilities()
        })
    }
}

/// Resets the handler of a signal, between fork and exec.
#[expect(unsafe_code, reason = "nix calls setting a signal unsafe for its handlers, of which the default has none")]
pub(super) fn reset_to_default(number: Signal) -> nix::Result<()> {
    // SAFETY: no handler is set, and signal(2) may be called between fork and exec.
    unsafe { signal(number, SigHandler::SigDfl) }.map(drop)
}

/// Runs a function in the new process before it executes the program. It may make system calls only.
#[expect(unsafe_code, reason = "std has no stable way to set supplementary groups, capabilities, or a signal")]
pub(super) fn before_exec(
    command: &mut Command,
    act: impl Fn() -> io::Result<()> + Send + Sync + 'static,
) -> &mut Command {
    // SAFETY: the closure runs between fork and exec and makes system calls only, all async-signal-safe.
    unsafe { command.pre_exec(act) }
}

/// Starts the program with the caller's limit on open files.
pub(crate) fn with_callers_file_limit(command: &mut Command) -> &mut Command {
    before_exec(command, || Ok(file_limit::restore()?))
}

/// Starts the program in its own session. Without a controlling terminal, it can neither inject input into this
/// process's terminal (`TIOCSTI`) nor receive input from it.
pub fn in_own_session(command: &mut Command) -> &mut Command {
    before_exec(command, || {
        setsid()?;
        Ok(())
    })
}

/// Whether a root process reads the input of this process's terminal. A terminal that sudo created for this command
/// does not count, because it closes with the command.
pub fn is_on_terminal_of_root() -> bool {
    let Ok(leader) = getsid(None) else { return false };
    let process = Path::new("/proc").join(leader.to_string());
    let is_roots = process.metadata().is_ok_and(|process| process.uid() == 0);
    let is_sudo = std::fs::read_to_string(process.join("comm")).is_ok_and(|name| name.trim() == "sudo");
    is_roots && !(is_sudo && getppid() == leader) && File::open("/dev/tty").is_ok()
}

/// Runs `open` with the file permissions of the user who called sudo, if there is one.
///
/// # Errors
/// Fails as [`sudo_user`] does, or if the thread cannot switch to the user.
pub fn as_caller<T: Send>(open: impl FnOnce() -> T + Send) -> Result<T> {
    let Some(user) = sudo_user()? else { return Ok(open()) };
    let credentials = Credentials::of(&user);
    with_file_ids(user.uid, credentials.gid(), &credentials.groups(), open)
}

/// The IDs for file access are per thread, so this uses a temporary thread.
pub(super) fn with_file_ids<T: Send>(uid: Uid, gid: Gid, groups: &[Gid], open: impl FnOnce() -> T + Send) -> Result<T> {
    on_own_thread("file access", || {
        // `setgroups(2)` of the C library would change them for all threads.
        let groups: Vec<_> = groups.iter().map(|group| rustix::process::Gid::from_raw(group.as_raw())).collect();
        set_thread_groups(&groups).with_context(|| format!("cannot switch to the groups of user {uid}"))?;
        setfsgid(gid);
        // Changing the file system user ID also drops root's capabilities for files.
        setfsuid(uid);
        Ok(open())
    })
}

/// A program that root executes regains its whole bounding set, unless `no_new_privs` is set.
fn drop_capabilities() -> io::Result<()> {
    // The ambient set cannot exceed these.
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    if geteuid().is_root() {
        set_no_new_privs()?;
    }
    Ok(())
}

/// Whether this process was started under sudo but runs as the non-root user who called sudo.
pub fn has_dropped_sudo() -> bool {
    !geteuid().is_root() && std::env::var("SUDO_UID").is_ok_and(|uid| uid.parse() == Ok(geteuid().as_raw()))
}

/// The user for whom sudo, doas or pkexec has started this process, if that is known.
pub fn calling_user() -> Option<Uid> {
    let by_id = |variable| Some(Uid::from_raw(std::env::var(variable).ok()?.parse().ok()?));
    let by_name = || Some(User::from_name(&std::env::var("DOAS_USER").ok()?).ok()??.uid);
    by_id("SUDO_UID").or_else(|| by_id("PKEXEC_UID")).or_else(by_name)
}

/// Returns the user who called sudo, if this process is root through sudo. Returns `None` outside the initial user
/// namespace, where that user may not exist.
///
/// `SUDO_UID` is trusted because a forged value can only lower privileges.
///
/// # Errors
/// Fails if `SUDO_UID` is not a known user, rather than guessing one.
pub fn sudo_user() -> Result<Option<User>> {
    let Some(named) = std::env::var_os("SUDO_UID") else { return Ok(None) };
    let first = Rights::read().is_ok_and(|rights| rights.first_user_namespace);
    if !first || !geteuid().is_root() {
        return Ok(None);
    }
    let uid = named.to_str().and_then(|named| named.parse().ok()).map(Uid::from_raw);
    if uid.is_some_and(Uid::is_root) {
        return Ok(None);
    }
    let user = uid.and_then(|uid| User::from_uid(uid).ok().flatten());
    user.map(Some).with_context(|| format!("SUDO_UID={}: no such user; unset the variable", named.display()))
}
