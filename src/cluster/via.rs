//! How a program is started on another machine: `ssh etcd1`, `vagrant ssh NAME --`, `docker exec -i NAME`, `kubectl exec -i
//! POD --`.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::{Deserialize, Serialize};

use crate::linux::privilege::in_own_session;

/// Ends what it has started when its standard input ends, as it does with the connection. A shell gives what is in the
/// background no standard input, but any other descriptor. It is one command, so that the shell reads all of it before it
/// runs any.
const SUPERVISED: &str = "exec 3<&0
setsid sh -c \"$command\" 3<&- </dev/null & child=$!
{ cat <&3; kill -s TERM -- -$child; sleep 2; kill -s KILL -- -$child; } >/dev/null 2>&1 & watch=$!
exec 3<&-
wait $child; code=$?
kill $watch
exit $code";

/// The words to which those of a program on the other machine are added.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Via {
    words: Vec<String>,
    /// Where they are run: relative paths in them begin there.
    directory: PathBuf,
}

impl Via {
    /// Splits as a shell does.
    ///
    /// # Errors
    /// When there is no program in it.
    pub(crate) fn new(text: &str) -> Result<Self, String> {
        let words = shlex::split(text).ok_or_else(|| format!("{text:?} has a quote that is not closed"))?;
        if words.first().is_none_or(String::is_empty) {
            return Err(format!("{text:?} starts no program: write, for example, \"ssh HOST\""));
        }
        Ok(Self { words, directory: PathBuf::from("/") })
    }

    pub(super) fn relative_to(&mut self, directory: &Path) {
        directory.clone_into(&mut self.directory);
    }

    /// A program on the other machine. It has no terminal: nobody is there to be asked for a password.
    pub(super) fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.words[0]);
        in_own_session(command.args(&self.words[1..]).args(words).current_dir(&self.directory));
        command
    }

    /// A shell on the other machine, as the user who logs in, that reads what it is to do.
    pub(crate) fn shell(&self) -> Command {
        self.command(&["sh"])
    }
}

/// What such a shell is given: the command with this in its environment. It ends with its standard input.
pub(crate) fn script(command: &str, env: &BTreeMap<String, String>) -> String {
    let quoted = |text: &str| shlex::try_quote(text).unwrap_or_default().into_owned();
    let mut script = "{\n".to_owned();
    for (name, value) in env {
        let _ = writeln!(script, "export {name}={}", quoted(value));
    }
    let _ = writeln!(script, "command={}\n{SUPERVISED}\n}}", quoted(command));
    script
}

impl fmt::Display for Via {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::Stdio;

    use super::*;

    #[test]
    fn a_script_reaches_the_shell_as_it_is() {
        let env = BTreeMap::from([("WHO".to_owned(), "it's $me".to_owned())]);
        let mut shell = Command::new("sh").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        // Held until the end: what the shell has started would end with it.
        let mut stdin = shell.stdin.take().unwrap();
        stdin.write_all(script("echo \"$WHO\"; exit 3", &env).as_bytes()).unwrap();
        let output = shell.wait_with_output().unwrap();
        drop(stdin);
        assert_eq!((output.status.code(), output.stdout), (Some(3), b"it's $me\n".to_vec()));
    }

    #[test]
    fn what_starts_no_program_is_refused() {
        for wrong in ["", " ", "'", "''"] {
            assert!(Via::new(wrong).is_err(), "{wrong:?}");
        }
    }
}
