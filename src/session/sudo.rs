//! Starts `playdead session` through sudo, and explains how to allow that.

use std::ffi::{OsStr, OsString};
use std::io::IsTerminal;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use nix::unistd::{User, geteuid};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::client::Client;
use super::engines::RelayRequest;
use super::protocol::{Notice, Reply};
use crate::error::{Missing, last_line};
use crate::fault::joined;
use crate::linux::container::EngineEnvironment;
use crate::linux::process::signals::{WAKE, signal_own_process};
use crate::linux::process::tool::{STARTUP_TIMEOUT, Tool};
use crate::linux::remedy;
use crate::linux::rights::{Capability, Rights, has_no_new_privs};
use crate::linux::thread::lock;
use crate::mask::mask;
use crate::{shell, strict};

/// The user chooses how long an operation takes.
const NO_TIMEOUT: Duration = Duration::MAX;
const PASSWORD_PROMPT: &str = "playdead needs root to write nftables rules. [sudo] password for %p: ";
/// The characters that sudoers(5) needs escaped.
const SPECIAL_IN_USER: &str = "\\,:= !()";
const SPECIAL_IN_COMMAND: &str = "\\,:= #";

/// The `sudo playdead session` of an unprivileged process. It ends when this is dropped, or when the process dies.
pub(crate) struct RootSession {
    client: Mutex<Client>,
    /// The number of faults that the session holds for this process.
    held: Arc<AtomicUsize>,
}

impl RootSession {
    /// sudo can ask for a password on a terminal. Fails with [`Missing`] if sudo refuses.
    pub(crate) fn start() -> Result<Arc<Self>> {
        let command = session().or_else(|denial| prompt("session", denial).and_then(|()| session()));
        let explain = |denial| {
            let command = own_command();
            let advice = sudoers_advice();
            Missing::new(format!(
                "this needs root or CAP_NET_ADMIN (or `podman unshare` for a rootless container), and {denial}; run \
                 `{command}`, or {advice}"
            ))
        };
        Self::spawn(command.map_err(explain)?, false, || {})
    }

    /// Signals to the root session act as if they were sent to this process, while it holds a fault there.
    pub(crate) fn spawn(sudo: Command, is_strict: bool, on_close: impl Fn() + Send + 'static) -> Result<Arc<Self>> {
        let held = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&held);
        let mut client = Client::start_root(sudo, move |notice| {
            if count.load(Ordering::SeqCst) > 0 {
                signal_own_process(if let Notice::Woken = notice { WAKE } else { Signal::SIGTERM });
            }
            if let Notice::Closed = notice {
                on_close();
            }
        })?;
        client.greet(NO_TIMEOUT)?;
        client.call::<()>(&RelayRequest { engines: EngineEnvironment::current(), is_strict }, NO_TIMEOUT)?;
        Ok(Arc::new(Self { client: Mutex::new(client), held }))
    }

    pub(crate) fn call<T: DeserializeOwned>(&self, request: &impl Serialize) -> Result<T> {
        lock(&self.client).call(request, NO_TIMEOUT)
    }

    pub(crate) fn begin_holding(&self) {
        self.held.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn end_holding(&self) {
        self.held.fetch_sub(1, Ordering::SeqCst);
    }

    pub(crate) fn has_exited(&self) -> bool {
        lock(&self.client).is_unresponsive()
    }

    pub(crate) fn close(&self) -> Result<(ExitStatus, Vec<Reply<Value>>)> {
        lock(&self.client).close()
    }
}

/// Whether this process cannot write rules, and sudo could change that.
pub(crate) fn is_needed() -> Result<bool> {
    Ok(!geteuid().is_root() && !has_no_new_privs() && !Rights::read()?.has(Capability::NetAdmin))
}

/// For a `feature` that a root session cannot provide.
pub(crate) fn require_privileges(feature: &str) -> Result<()> {
    let has_privileges = Rights::read()?.has(Capability::NetAdmin);
    let needed = remedy::requirement(Capability::NetAdmin);
    ensure!(has_privileges, remedy::denied(format!("{feature} needs {needed}"), Capability::NetAdmin));
    Ok(())
}

/// The command line of this process, with a sudo prefix.
pub(crate) fn own_command() -> String {
    let mut arguments: Vec<_> = std::env::args_os().collect();
    // sudo does not search the user's own directories, such as ~/.cargo/bin.
    let is_in_home = std::env::home_dir().is_some_and(|home| own_path().starts_with(home));
    if let Some(program) = arguments.first_mut().filter(|_| is_in_home) {
        *program = own_path().into();
    }
    // sudo drops the variable.
    let has_variable = matches!(strict::read_variable(), Ok(true));
    let environment = if has_variable { format!("env {}=1 ", strict::VARIABLE) } else { String::new() };
    format!("sudo {environment}{}", command_line(&arguments, |word| shell::quote(word)))
}

/// Quotes the words for a shell, with their credentials masked.
pub(crate) fn command_line(words: &[OsString], quote: fn(&OsStr) -> String) -> String {
    // Quoting can hide the context by which a credential is recognized.
    let masked = |word: &OsString| word.to_str().map_or_else(|| word.clone(), |text| mask(text).into());
    joined(words.iter().map(|word| quote(&masked(word))), " ")
}

/// Returns `sudo playdead SUBCOMMAND`, or why sudo refuses it. Without arguments, the subcommand must do nothing. sudo
/// can ask for a password now, but not when the command runs.
pub(crate) fn subcommand(name: &str) -> Result<Command, String> {
    try_subcommand(&own_path(), name)
        .or_else(|denial| prompt(name, denial).and_then(|()| try_subcommand(&own_path(), name)))
}

/// Returns a command that starts a root session without a prompt, or why sudo refuses. It runs this binary if sudo
/// allows that, and otherwise the playdead on sudo's PATH.
pub(crate) fn session() -> Result<Command, String> {
    let mut sudo = try_subcommand(&own_path(), "session")
        .or_else(|denial| try_subcommand(Path::new("playdead"), "session").map_err(|_| denial))?;
    // Keeps sudo from reading the terminal and from receiving Ctrl-C. A new session would lose the cached password.
    sudo.process_group(0);
    Ok(sudo)
}

/// Lets sudo ask for a password and cache it, if there is a terminal.
fn prompt(subcommand: &str, denial: String) -> Result<(), String> {
    if !std::io::stderr().is_terminal() {
        return Err(denial);
    }
    let mut prompt = Command::new("sudo");
    prompt.args(["-p", PASSWORD_PROMPT]).arg(own_path()).arg(subcommand).stdin(Stdio::null()).stdout(Stdio::null());
    match prompt.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err("sudo refused".into()),
        Err(_) => Err(denial),
    }
}

/// Runs the subcommand without input, because `sudo -l` also succeeds for a command that needs a password.
fn try_subcommand(program: &Path, subcommand: &str) -> Result<Command, String> {
    let command = || {
        let mut sudo = Command::new("sudo");
        sudo.arg("-n").arg(program).arg(subcommand);
        sudo
    };
    try_once(command()).map(|()| command())
}

/// Returns why sudo refuses the command.
fn try_once(mut sudo: Command) -> Result<(), String> {
    let output = Tool::new(&mut sudo, STARTUP_TIMEOUT).run();
    let output = output.map_err(|error| format!("playdead cannot run sudo: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("sudo -n failed ({})", last_line(&stderr).trim_start_matches("sudo: ")))
}

fn own_path() -> PathBuf {
    std::env::current_exe().unwrap_or_else(|_| "/usr/local/bin/playdead".into())
}

pub(crate) fn sudoers_advice() -> String {
    let user = User::from_uid(geteuid()).ok().flatten();
    let user = user.map_or_else(|| format!("#{}", geteuid()), |user| escape(&user.name, SPECIAL_IN_USER));
    sudoers_advice_for(&user, &own_path())
}

/// `user` is in the syntax of sudoers.
fn sudoers_advice_for(user: &str, program: &Path) -> String {
    let others_can_write = |file: std::fs::Metadata| file.uid() != 0 || file.mode() & 0o022 != 0;
    let is_replaceable = program.ancestors().any(|path| path.metadata().is_ok_and(others_can_write));
    let warning = if is_replaceable {
        " (it grants root to any user who can replace this binary, so prefer a copy in /usr/local/bin)"
    } else {
        ""
    };
    let program = escape(&program.to_string_lossy(), SPECIAL_IN_COMMAND);
    format!("add this line to /etc/sudoers.d/playdead{warning}: {user} ALL=(root) NOPASSWD: {program} session")
}

fn escape(word: &str, special: &str) -> String {
    let mut escaped = String::new();
    for character in word.chars() {
        if special.contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        shell
    }

    #[test]
    fn a_denial_quotes_the_last_line_of_sudo() {
        let denied = shell("echo 'sudo: unable to resolve host' >&2; echo 'sudo: a password is required' >&2; exit 1");
        assert_eq!(try_once(denied).unwrap_err(), "sudo -n failed (a password is required)");

        let missing = try_once(Command::new("/nonexistent/sudo")).unwrap_err();
        assert!(missing.starts_with("playdead cannot run sudo: No such file"), "{missing}");
    }

    #[test]
    fn the_trial_session_ends_at_once_because_it_has_no_input() {
        assert_eq!(try_once(shell("cat; echo 'sudo: a warning' >&2")), Ok(()));
    }

    #[test]
    fn the_exit_of_the_root_session_is_an_error() {
        let error = RootSession::spawn(shell("read -r _"), false, || {}).err().unwrap();
        assert_eq!(error.to_string(), "`sudo playdead session` exited unexpectedly; its held faults have ended");
    }

    #[test]
    fn a_suggested_command_line_is_quoted_and_has_no_credentials() {
        let words = ["playdead", "--then", "kill $(pidof db)", "", "redis://app:hunter2@db"].map(OsString::from);
        let line = command_line(&words, |word| shell::quote(word));
        let parsed = shlex::split(&line).unwrap();
        assert_eq!(parsed[..4], ["playdead", "--then", "kill $(pidof db)", ""]);
        assert!(parsed[4].ends_with("@db") && !line.contains("hunter2"), "{line}");
    }

    #[test]
    fn the_sudoers_line_is_escaped_and_warns_of_a_replaceable_binary() {
        let advice = sudoers_advice_for(&escape(r"AD\a b", SPECIAL_IN_USER), Path::new("/tmp/my tools,v=1/playdead"));
        assert!(advice.ends_with(r": AD\\a\ b ALL=(root) NOPASSWD: /tmp/my\ tools\,v\=1/playdead session"), "{advice}");
        assert!(advice.contains("any user who can replace this binary"), "{advice}");
    }
}
