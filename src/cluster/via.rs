//! Runs programs on a remote node through a command prefix.
//!
//! Examples: `ssh etcd1`, `vagrant ssh NAME --`, `docker exec -i NAME`, `kubectl exec -i POD --`.
//!
//! The prefix must not prompt for a password. When its stdin closes, it must exit together with its children.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::linux::process::privilege::in_own_session;

/// Runs `$command` and kills its process group at EOF on stdin, which occurs when the connection closes. Stdin is
/// duplicated to descriptor 3 because background jobs inherit every descriptor except stdin. [`script`] wraps this in
/// braces so that the shell reads all of it before running any of it. The watcher waits in a builtin, so that it has
/// no child process with the command's environment.
const SUPERVISOR_SCRIPT: &str = "exec 3<&0
setsid sh -c \"$command\" 3<&- </dev/null & child=$!
{ while read -r _; do :; done <&3; kill -s TERM -- -$child; sleep 2; kill -s KILL -- -$child; } >/dev/null 2>&1 & watch=$!
exec 3<&-
wait $child; code=$?
kill $watch
exit $code";

/// A command prefix that runs its remaining arguments on a remote node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{}", words.join(" "))]
pub(crate) struct Via {
    words: Vec<String>,
    /// The local working directory, against which relative paths in the prefix resolve.
    directory: PathBuf,
    /// Additional variables for the local program.
    pub(super) env: BTreeMap<String, String>,
}

impl Via {
    /// Parses a prefix using shell quoting rules.
    ///
    /// # Errors
    /// Fails if a quote is unclosed or the program name is missing.
    pub(crate) fn new(text: &str) -> Result<Self, String> {
        let words = shlex::split(text).ok_or_else(|| format!("unclosed quote in via {text:?}"))?;
        if words.first().is_none_or(String::is_empty) {
            return Err("via is empty; set it to a command, e.g. \"ssh HOST\"".into());
        }
        Ok(Self::of_words(words))
    }

    /// `words` must not be empty.
    pub(super) fn of_words(words: Vec<String>) -> Self {
        Self { words, directory: PathBuf::from("/"), env: BTreeMap::new() }
    }

    pub(super) fn relative_to(&mut self, directory: &Path) {
        directory.clone_into(&mut self.directory);
    }

    /// Builds a remote command. It has no controlling terminal, because no user is there to answer a password prompt.
    pub(super) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.words[0]);
        in_own_session(command.args(&self.words[1..]).args(args).envs(&self.env).current_dir(&self.directory));
        command
    }

    /// Builds a remote shell that runs as the login user and reads its script from stdin.
    pub(crate) fn shell(&self) -> Command {
        self.command(&["sh"])
    }
}

/// Builds the input for [`Via::shell`]: a script that runs `command` with `env` and kills it at EOF on stdin.
pub(crate) fn script(command: &str, env: &BTreeMap<String, String>) -> String {
    let quoted = |text: &str| shlex::try_quote(text).unwrap_or_default().into_owned();
    let mut script = "{\n".to_owned();
    for (name, value) in env {
        let _ = writeln!(script, "export {name}={}", quoted(value));
    }
    let _ = writeln!(script, "command={}\n{SUPERVISOR_SCRIPT}\n}}", quoted(command));
    script
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::Stdio;

    use super::*;

    #[test]
    fn script_preserves_quoting_and_exit_code() {
        let env = BTreeMap::from([("WHO".to_owned(), "it's $me".to_owned())]);
        let mut shell = Command::new("sh").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        // Keep stdin open, because EOF would kill the command.
        let mut stdin = shell.stdin.take().unwrap();
        stdin.write_all(script("echo \"$WHO\"; exit 3", &env).as_bytes()).unwrap();
        let output = shell.wait_with_output().unwrap();
        drop(stdin);
        assert_eq!((output.status.code(), output.stdout), (Some(3), b"it's $me\n".to_vec()));
    }

    #[test]
    fn empty_or_malformed_command_is_rejected() {
        for invalid in ["", " ", "'", "''"] {
            assert!(Via::new(invalid).is_err(), "{invalid:?}");
        }
    }
}
