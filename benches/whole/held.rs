//! A fault that lasts while something is measured.

use std::io::{self, BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::places::Places;
use crate::process::{playdead, words};

/// A fault in the client's namespace. Its command exits when its input is closed, which heals the fault.
pub(crate) struct HeldFault(Child);

impl HeldFault {
    pub(crate) fn inject(places: &Places, arguments: &str) -> Result<Self> {
        let mut command = Command::new(playdead());
        command.args(words(arguments)).args(["--", "sh", "-c", "echo active; exec cat"]);
        let mut fault = Self(places.open(0)?.run(|| command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn())??);
        let output = BufReader::new(fault.0.stdout.as_mut().context("no pipe from playdead")?);
        ensure!(output.lines().map_while(io::Result::ok).any(|line| line == "active"), "{arguments} failed");
        Ok(fault)
    }
}

impl Drop for HeldFault {
    fn drop(&mut self) {
        // `wait` closes the child's input.
        let _ = self.0.wait();
    }
}
