//! Starts `playdead session` through sudo, and explains how to allow that.

use std::io::IsTerminal;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Result;
use nix::unistd::{User, geteuid};

use crate::error::{Missing, last_line};
use crate::linux::machine::{Capability, Rights};
use crate::linux::privilege::has_no_new_privs;

const PASSWORD_PROMPT: &str = "playdead needs root to write nftables rules. [sudo] password for %p: ";

/// Whether this process cannot write rules, and sudo could change that.
pub(super) fn is_needed() -> Result<bool> {
    Ok(!geteuid().is_root() && !has_no_new_privs() && !Rights::read()?.has(Capability::NetAdmin))
}

/// Returns a command that starts a root session without a prompt. It runs this binary if sudo allows that, and
/// otherwise the playdead on sudo's PATH.
pub(super) fn session() -> Result<Command, Missing> {
    let own = own_path();
    try_session(&own).or_else(|reason| {
        try_session(Path::new("playdead")).map_err(|_| Missing(format!("{reason}; {}", sudoers_advice(&own))))
    })
}

/// Like [`session`], but on a terminal, sudo may first ask for a password and cache it.
pub(super) fn session_with_prompt() -> Result<Command, Missing> {
    session().or_else(|denied| {
        if !std::io::stderr().is_terminal() {
            return Err(denied);
        }
        let mut prompt = Command::new("sudo");
        prompt.args(["-p", PASSWORD_PROMPT]).arg(own_path()).arg("session").stdin(Stdio::null()).stdout(Stdio::null());
        match prompt.status() {
            Ok(status) if status.success() => session(),
            Ok(_) => Err(Missing(format!("sudo refused; {}", sudoers_advice(&own_path())))),
            Err(_) => Err(denied),
        }
    })
}

/// Runs an empty session, because `sudo -l` also succeeds for a command that needs a password.
fn try_session(program: &Path) -> Result<Command, String> {
    let command = || {
        let mut sudo = Command::new("sudo");
        sudo.arg("-n").arg(program).arg("session");
        sudo
    };
    let output = in_background(&mut command()).output().map_err(|error| format!("cannot run sudo: {error}"))?;
    if output.status.success() {
        return Ok(command());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("sudo -n failed ({})", last_line(&stderr).trim_start_matches("sudo: ")))
}

/// Keeps sudo from reading the terminal and from receiving Ctrl-C. A new session would lose the cached password.
pub(super) fn in_background(sudo: &mut Command) -> &mut Command {
    sudo.process_group(0)
}

fn own_path() -> PathBuf {
    std::env::current_exe().unwrap_or_else(|_| "/usr/local/bin/playdead".into())
}

fn sudoers_advice(program: &Path) -> String {
    let user = User::from_uid(geteuid()).ok().flatten();
    let user = user.map_or_else(|| format!("#{}", geteuid()), |user| escape(&user.name, "\\,:= !()"));
    let others_can_write = |file: std::fs::Metadata| file.uid() != 0 || file.mode() & 0o022 != 0;
    let is_replaceable = program.ancestors().any(|path| path.metadata().is_ok_and(others_can_write));
    let warning = if is_replaceable {
        " (it grants root to any user who can replace this binary, so prefer a copy in /usr/local/bin)"
    } else {
        ""
    };
    let program = escape(&program.to_string_lossy(), "\\,:= #");
    format!("add this line to /etc/sudoers.d/playdead{warning}: {user} ALL=(root) NOPASSWD: {program} session")
}

fn escape(word: &str, special: &str) -> String {
    word.chars()
        .flat_map(|character| special.contains(character).then_some('\\').into_iter().chain([character]))
        .collect()
}
