//! Background processes of a test.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use playdead::linux::netns::NetNs;

use crate::eventually;

/// A shell script that runs in a namespace. Dropping it kills the script and its children.
pub struct Background(Child);

impl Background {
    pub fn start(netns: &NetNs, script: &str) -> Self {
        let spawn = || Command::new("sh").args(["-c", script]).process_group(0).spawn();
        Self(netns.run(spawn).unwrap().unwrap())
    }

    /// Runs `action` while the script and its children are stopped.
    pub fn while_stopped<T>(&self, action: impl FnOnce() -> T) -> T {
        killpg(self.group(), Signal::SIGSTOP).unwrap();
        eventually("the script has stopped", || {
            let states = self.states();
            // The shell stays in D if its child was stopped between vfork and exec.
            states == "DT" || states.chars().all(|state| state == 'T')
        });
        let result = action();
        killpg(self.group(), Signal::SIGCONT).unwrap();
        result
    }

    fn group(&self) -> Pid {
        Pid::from_raw(self.0.id().cast_signed())
    }

    /// The state letters of the processes in the group, in the order of their PIDs and without zombies.
    fn states(&self) -> String {
        let group = self.group().to_string();
        let state = |entry: fs::DirEntry| {
            let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
            let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
            if fields[2] != group || fields[0] == "Z" {
                return None;
            }
            Some(fields[0].to_owned())
        };
        fs::read_dir("/proc").unwrap().flatten().filter_map(state).collect()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = killpg(self.group(), Signal::SIGKILL);
        let _ = self.0.wait();
        eventually("the children of the script have exited", || self.states().is_empty());
    }
}

/// Whether a process runs with exactly this command line.
pub fn is_running(command_line: &str) -> bool {
    let expected = command_line.replace(' ', "\0") + "\0";
    let mut processes = fs::read_dir("/proc").unwrap().flatten();
    processes.any(|entry| fs::read(entry.path().join("cmdline")).is_ok_and(|line| line == expected.as_bytes()))
}
