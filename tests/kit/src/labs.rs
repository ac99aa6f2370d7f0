//! Labs with real etcd for tests of verbs that are about a cluster. Needs root and etcd, and fails without.

use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};

use playdead::linux::netns::NetNs;
use serde_json::Value;

use crate::cli::playdead;
use crate::counters::matched_packets;
use crate::eventually;

static COUNT: AtomicU32 = AtomicU32::new(0);

/// A lab with a name that no other run has; gone with the value, whatever the test does.
pub struct Lab {
    pub name: String,
}

impl Lab {
    /// With fast elections: a leader that hears nothing is one no more after half a second.
    pub fn up(members: u8) -> Self {
        Self::with_heartbeat(members, 50)
    }

    /// The election timeout is ten heartbeats.
    pub fn with_heartbeat(members: u8, heartbeat_ms: u32) -> Self {
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let nanos = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().subsec_nanos();
        let lab = Self { name: format!("c{}-{nanos:x}-{number}", std::process::id()) };
        lab.done(&format!("lab up --lab {} --etcd {members} --heartbeat-interval {heartbeat_ms}", lab.name));
        lab
    }

    /// Runs playdead; `LAB` in the line stands for the lab's name.
    pub fn run(&self, line: &str) -> Output {
        playdead().args(line.replace("LAB", &self.name).split_whitespace()).output().unwrap()
    }

    /// The same, and it must succeed; gives what it printed.
    #[track_caller]
    pub fn done(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The same with `--json`.
    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.done(&format!("--json {line}"))).unwrap()
    }

    /// What `quorum` sees.
    #[track_caller]
    pub fn quorum(&self, more: &str) -> Seen {
        Seen(self.json(&format!("quorum --lab LAB {more}")))
    }

    /// Waits until every member has a quorum and there is a leader.
    #[track_caller]
    pub fn wait_until_healthy(&self) -> Seen {
        let is_healthy =
            |seen: &Seen| seen.leader().is_some() && seen.through().len() == seen.0["views"].as_array().unwrap().len();
        self.quorum_until("the cluster is healthy", is_healthy)
    }

    /// Looks until it is so.
    #[track_caller]
    pub fn quorum_until(&self, what: &str, so: impl Fn(&Seen) -> bool) -> Seen {
        self.until("quorum --lab LAB", what, so)
    }

    /// The same with another command line.
    #[track_caller]
    pub fn until(&self, line: &str, what: &str, so: impl Fn(&Seen) -> bool) -> Seen {
        eventually(what, || {
            let seen = Seen(self.json(line));
            if so(&seen) { Ok(seen) } else { Err(seen.0) }
        })
    }

    /// Injects `dead-process` for a member of three: on its own node, where the first port finds the whole process, or
    /// on the other two, which need all of its ports.
    pub fn inject_dead_process(&self, node: &str, on_its_machine: bool, ports: &[u16]) {
        let others = ["etcd1", "etcd2", "etcd3"].into_iter().filter(|other| *other != node);
        let places = if on_its_machine { vec![node] } else { others.collect() };
        let places: Vec<_> = places.iter().map(|place| format!("--node LAB/{place}")).collect();
        let named = if on_its_machine { &ports[..1] } else { ports };
        // Loopback stays open for the test's own queries.
        let with = if on_its_machine { "--with 10.77.0.0/24 fd77::/64" } else { "" };
        let peers: Vec<_> = named.iter().map(|port| format!("{node}:{port}")).collect();
        self.done(&format!("dead-process {} {} {with}", places.join(" "), peers.join(" ")));
    }

    /// Writes a file that is gone with the lab.
    pub fn file(&self, name: &str, text: &str) -> String {
        let path = self.directory().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text.replace("LAB", &self.name)).unwrap();
        path.display().to_string()
    }

    fn directory(&self) -> PathBuf {
        std::env::temp_dir().join(format!("playdead-{}", self.name))
    }

    /// Whether a single ping from a node is answered. Use [`Self::is_cut`] to test for the opposite.
    pub fn pings(&self, from: &str, to: &str) -> bool {
        self.ping(from, to, "-W60")
    }

    /// Whether a ping from a node stays unanswered while the counters of the lab's faults rise.
    pub fn is_cut(&self, from: &str, to: &str) -> bool {
        let before = self.matched_packets();
        !self.ping(from, to, "-W1") && self.matched_packets() > before
    }

    #[track_caller]
    pub fn wait_until_reachable(&self, from: &str, to: &str) {
        eventually(&format!("{to} answers a ping from {from}"), || self.ping(from, to, "-W1"));
    }

    fn ping(&self, from: &str, to: &str, timeout: &str) -> bool {
        let namespace = format!("{}-{from}", self.name);
        let ping = ["netns", "exec", &namespace, "ping", "-q", "-c1", timeout, to];
        Command::new("ip").args(ping).output().unwrap().status.success()
    }

    fn matched_packets(&self) -> u64 {
        let names =
            std::fs::read_dir("/run/netns").unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names
            .filter(|name| name.starts_with(&self.name))
            .map(|name| matched_packets(&NetNs::named(&name).unwrap()))
            .sum()
    }

    /// The ruleset of a node as nft lists it.
    pub fn listed(&self, node: &str) -> String {
        self.inside(node, "nft list ruleset")
    }

    /// What a command prints there.
    #[track_caller]
    pub fn inside(&self, node: &str, line: &str) -> String {
        let namespace = format!("{}-{node}", self.name);
        let output = Command::new("ip").args(["netns", "exec", &namespace]).args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        self.run("lab down --lab LAB --purge");
        let _ = std::fs::remove_dir_all(self.directory());
    }
}

/// The document of `quorum`.
pub struct Seen(pub Value);

impl Seen {
    /// The view of a member from a place; `None`: its own.
    #[track_caller]
    pub fn view(&self, member: &str, from: Option<&str>) -> &Value {
        let views = self.0["views"].as_array().unwrap();
        views.iter().find(|view| view["member"] == member && view["from"].as_str() == from).unwrap()
    }

    /// Live, able and quorum of a member, as it sees itself.
    #[track_caller]
    pub fn own(&self, member: &str) -> [String; 3] {
        let view = self.view(member, None);
        let able = if view["able"]["able"].as_bool().unwrap() { "yes" } else { "no" };
        [&view["live"]["answer"], &able.into(), &view["quorum"]["answer"]]
            .map(|answer| answer.as_str().unwrap().to_owned())
    }

    /// The members through which the cluster answered.
    pub fn through(&self) -> Vec<&str> {
        self.0["quorum"]["through"].as_array().unwrap().iter().filter_map(Value::as_str).collect()
    }

    /// The leader's name.
    pub fn leader(&self) -> Option<&str> {
        self.0["quorum"]["leader"].as_str()
    }

    /// The leader's term.
    pub fn term(&self) -> Option<u64> {
        self.0["quorum"]["term"].as_u64()
    }
}
