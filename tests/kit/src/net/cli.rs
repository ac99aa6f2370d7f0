//! The real binary, run on the places of a segment, and what the kernel then lists.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, ExitStatus, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{At, Segment};
use crate::cli::{playdead, stdout_of, with_options, words};
use crate::eventually;

impl Segment {
    /// Runs playdead with this PLACE.
    pub fn run(&self, at: At, line: &str) -> Output {
        playdead().args(with_options(&["--netns", &self.name(at)], words(line))).output().unwrap()
    }

    /// The same, and it must succeed; gives what it printed.
    #[track_caller]
    pub fn playdead(&self, at: At, line: &str) -> String {
        let output = self.run(at, line);
        assert!(output.status.success(), "{at:?} {line}: {output:?}");
        stdout_of(&output)
    }

    /// Heals all there, and nothing may be left.
    #[track_caller]
    pub fn heal(&self, at: At) {
        self.playdead(at, "heal --no-require-hits");
        assert_eq!(self.listed(at), "", "left after heal");
    }

    /// The ruleset of a place as `nft -s list` shows it: without counters.
    pub fn listed(&self, at: At) -> String {
        self.inside(at, &["nft", "-s", "list", "ruleset"])
    }

    /// Loads nft text in a place.
    pub fn nft(&self, at: At, text: &str) {
        self.inside(at, &["nft", text]);
    }

    /// What is active in a place, as `status --json` tells.
    pub fn status(&self, at: At) -> Vec<serde_json::Value> {
        let document: serde_json::Value = serde_json::from_str(&self.playdead(at, "status --json")).unwrap();
        document["faults"].as_array().unwrap().clone()
    }

    /// Starts playdead with this PLACE and waits until the fault is active.
    pub fn hold(&self, at: At, line: &str) -> Held {
        let mut command = playdead();
        command.args(with_options(&["--netns", &self.name(at)], words(line)));
        self.hold_by(at, command)
    }

    /// Waits until there is a rule of the fault that the command makes.
    pub fn hold_by(&self, at: At, mut command: Command) -> Held {
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let held = Held { child };
        eventually(&format!("{command:?} is active"), || !self.tables(at).is_empty());
        held
    }

    /// Waits until the place has no rules.
    #[track_caller]
    pub fn wait_until_healed(&self, at: At) {
        eventually("all tables are gone", || self.tables(at).is_empty());
    }

    /// Waits until the lease of every fault in the namespace has expired.
    #[track_caller]
    pub fn wait_until_expired(&self, at: At) {
        eventually("all leases have expired", || self.status(at).iter().all(|fault| fault["active"] == false));
    }

    /// The tables there; quick, so that it can be asked often.
    fn tables(&self, at: At) -> String {
        self.inside(at, &["nft", "list", "tables"])
    }
}

/// A playdead that holds a fault. Killed when dropped, if it has not ended.
pub struct Held {
    pub child: Child,
}

impl Held {
    pub fn send(&self, signal: Signal) {
        kill(Pid::from_raw(self.child.id().cast_signed()), signal).unwrap();
    }

    /// Reads what it and its command print until this comes.
    pub fn wait_until_it_says(&mut self, text: &str) {
        let mut lines = BufReader::new(self.child.stdout.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains(text)), "it never said {text}");
    }

    /// Waits for its end.
    #[track_caller]
    pub fn end(mut self) -> ExitStatus {
        eventually("playdead exits", || self.child.try_wait().unwrap())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
