//! A temporary directory that is also the home directory of the commands a test runs.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

pub(crate) struct Scratch(PathBuf);

impl Scratch {
    pub(crate) fn new() -> Self {
        let directory = env::temp_dir().join(format!("playdead-packaging-{:x}", fastrand::u64(..)));
        fs::create_dir(&directory).unwrap();
        Self(directory)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// A command that ignores the user's git and cargo configuration.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("PATH", "/usr/bin:/usr/sbin:/bin").env("HOME", &self.0);
        command
    }

    /// The cargo and rustc that built the tests.
    pub(crate) fn cargo(&self) -> Command {
        let mut cargo = self.command(env!("CARGO"));
        cargo.env("RUSTC", Path::new(env!("CARGO")).with_file_name("rustc"));
        cargo
    }

    /// Runs a script in the repository root with `$SCRATCH` and `$PLAYDEAD` set, and returns its output.
    #[track_caller]
    pub(crate) fn shell(&self, script: &str) -> String {
        let mut shell = self.command("bash");
        shell.args(["-euc", script]).current_dir(env!("CARGO_MANIFEST_DIR"));
        let output = shell.env("SCRATCH", &self.0).env("PLAYDEAD", testkit::cli::program()).output().unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{script}\n{stdout}{}", String::from_utf8_lossy(&output.stderr));
        stdout
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).unwrap();
    }
}
