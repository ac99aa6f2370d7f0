//! Holds a simulated failure, because only the holder of a fault checks it for leaks.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

/// The part that all reports of a leak have in common.
const LEAK_REPORT: &str = "despite the fault";
const FAILED_CHECK: &str = "cannot check whether traffic passes";

/// A playdead process whose fault ends when its standard input closes.
pub(crate) struct Holder(Child);

impl Holder {
    /// Returns when the fault is active.
    pub(crate) fn start(mut inject: Command) -> Self {
        inject.args(["--no-require-hits", "--", "sh", "-c", "echo active; read _ || true"]);
        let mut child = inject.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

        let mut line = String::new();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert!(line == "active\n", "{inject:?}: {:?}", child.wait_with_output());
        Self(child)
    }

    /// Heals the fault. Every simulation is sound, so a reported leak is a false alarm.
    pub(crate) fn assert_no_leak(self) {
        let output = self.0.wait_with_output().unwrap();
        let messages = String::from_utf8_lossy(&output.stderr);
        assert!(!messages.contains(LEAK_REPORT) && !messages.contains(FAILED_CHECK), "{messages}");
    }
}
