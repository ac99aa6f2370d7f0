//! Runs a function of a shell file, with the checks of `script.sh`.

use std::io::{self, BufRead, BufReader, PipeReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{env, fs, thread};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use crate::cli::{program, stdout_of};

const RUNNER: &str = "tests/kit/src/run.sh";
/// Background processes and mounts end with these namespaces.
const NEW_NAMESPACES: [&str; 6] = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
const WITH_EMPTY_RUN: [&str; 4] = ["sh", "-ec", r#"mount -t tmpfs tmpfs /run; mkdir /run/netns; exec "$@""#, "sh"];
const ABORT_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The last line that `run.sh` prints.
const END_MARKER: &str = "the test ran to its end";

/// One call of a shell function. The top level of its file runs first, as the set-up.
pub struct Script {
    file: PathBuf,
    function: String,
    arguments: Vec<String>,
}

impl Script {
    /// `file` is relative to the repository.
    pub fn new(file: impl Into<PathBuf>, function: &str) -> Self {
        Self { file: file.into(), function: function.to_owned(), arguments: Vec::new() }
    }

    #[must_use]
    pub fn args(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(arguments.iter().map(ToString::to_string));
        self
    }

    /// Runs as root in new namespaces, and panics on failure.
    #[track_caller]
    pub fn run(&self) {
        assert_passed(self.try_run());
    }

    /// Like [`Self::run`], but returns the failed checks.
    pub fn try_run(&self) -> Result<(), String> {
        self.call(Command::new("unshare").args(NEW_NAMESPACES).args(WITH_EMPTY_RUN), repository())
    }

    /// Like [`Self::run`], in a user namespace. The file may source only the kit's helpers.
    #[track_caller]
    pub fn run_rootless(&self) {
        // Root of a user namespace cannot enter another user's private home directory, where the clone may be.
        let copy = temporary_path("scripts");
        fs::create_dir(&copy).unwrap();
        let mut cp = Command::new("cp");
        cp.current_dir(repository()).args(["-r", "--parents", "tests/kit/src"]).arg(&self.file).arg(&copy);
        stdout_of(&cp.output().unwrap());

        let mut unshare = Command::new("unshare");
        unshare.current_dir(&copy).env("PATH", "/usr/sbin:/usr/bin");
        let result = self.call(unshare.arg("-Ur").args(NEW_NAMESPACES).args(WITH_EMPTY_RUN), &copy);
        fs::remove_dir_all(copy).unwrap();
        assert_passed(result);
    }

    /// Runs through a command such as `nsenter`, which must provide a private /run.
    #[track_caller]
    pub fn run_through(&self, mut prefix: Command) {
        assert_passed(self.call(&mut prefix, repository()));
    }

    fn call(&self, command: &mut Command, root: &Path) -> Result<(), String> {
        command.arg("bash").arg(root.join(RUNNER)).args(&self.arguments);
        // As arguments, these names could match a test's `pgrep -f`.
        command.env("TEST_FILE", root.join(&self.file)).env("TEST_FUNCTION", &self.function);
        command.env("REPOSITORY", root).env("PLAYDEAD", program()).env("TEST_BINARY", env::current_exe().unwrap());
        command.env("DEADLINE", crate::DEADLINE.as_secs().to_string()).env_remove("SUDO_UID");

        let checks = Report::new("failed-checks");
        let abort = Report::new("abort-reason");
        command.env("FAILED_CHECKS", &checks.0).env("ABORT_REASON", &abort.0);
        let Ending { status, has_reached_end } = run_until_aborted(command, &abort);
        let failed_checks = checks.read() + &abort.read();

        if status.success() && failed_checks.is_empty() && has_reached_end {
            return Ok(());
        }
        Err(format!("{failed_checks}{} did not pass ({status})", self.function))
    }
}

/// A file that `fail` or `abort` writes to, so that neither a redirection nor an ignored exit code can hide it.
struct Report(PathBuf);

impl Report {
    fn new(prefix: &str) -> Self {
        let path = temporary_path(prefix);
        fs::write(&path, "").unwrap();
        Self(path)
    }

    fn read(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.0).unwrap()).into_owned()
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

struct Ending {
    status: ExitStatus,
    has_reached_end: bool,
}

/// Prints each line at once, so that a test that times out has output. Returns whether the end marker was among them.
fn print_output(output: PipeReader) -> bool {
    let mut has_reached_end = false;
    for line in BufReader::new(output).split(b'\n') {
        let line = String::from_utf8_lossy(&line.unwrap()).into_owned();
        eprintln!("{line}");
        has_reached_end |= line.ends_with(END_MARKER);
    }
    has_reached_end
}

/// Kills the command once it has called `abort`, whatever it is waiting for.
fn run_until_aborted(command: &mut Command, abort: &Report) -> Ending {
    let (output, writer) = io::pipe().unwrap();
    command.process_group(0).stdin(Stdio::null()).stdout(writer.try_clone().unwrap()).stderr(writer);
    let mut child = command.spawn().unwrap();
    // The pipe has no EOF while `command` holds its other end.
    command.stdout(Stdio::null()).stderr(Stdio::null());

    let group = Pid::from_raw(child.id().cast_signed());
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let has_reached_end = print_output(output);
        sender.send(Ending { status: child.wait().unwrap(), has_reached_end })
    });

    loop {
        match receiver.recv_timeout(ABORT_POLL_INTERVAL) {
            Err(RecvTimeoutError::Timeout) => {}
            result => return result.unwrap(),
        }
        if !abort.read().is_empty() {
            let _ = killpg(group, Signal::SIGKILL);
        }
    }
}

fn temporary_path(prefix: &str) -> PathBuf {
    env::temp_dir().join(format!("{prefix}-{:x}", fastrand::u64(..)))
}

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

#[track_caller]
fn assert_passed(result: Result<(), String>) {
    if let Err(output) = result {
        panic!("{output}");
    }
}
