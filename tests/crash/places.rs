//! Namespaces with devices, what nft lists there, and what playdead says of it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};

use playdead::fault::Name;
use playdead::linux::netns::NetNs;
use testkit::cli::{playdead, timeless, with_options, words};
use testkit::eventually;
use testkit::net::{ip, run_in};

static COUNT: AtomicU32 = AtomicU32::new(0);

/// Namespaces in which faults are made; gone with the value.
pub(crate) struct Places {
    pub(crate) names: Vec<String>,
}

/// The tables of each place, as nft lists them, without times and counts.
pub(crate) type Listed = Vec<String>;

impl Places {
    /// Each with a device that has an address beside the peers' `10.99.0.2` and `fd99::2`, and a bridge: so that a fault
    /// has tables of all families.
    pub(crate) fn new(number: usize) -> Self {
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = |index| format!("pdcr{}n{count}x{index}", std::process::id());
        let places = Self { names: (0..number).map(name).collect() };
        for (index, name) in places.names.iter().enumerate() {
            NetNs::create(name).unwrap();
            let own = format!("addr add 10.99.0.{}/32 dev lo", index + 10);
            for line in [
                "link set lo up",
                &own,
                "link add d0 type veth peer name d1",
                "link add br0 type bridge",
                "addr add 10.99.0.1/24 dev d0",
                "addr add fd99::1/64 dev d0 nodad",
                "link set d0 up",
                "link set br0 up",
                "link set d1 master br0 up",
            ] {
                ip(&[&["-n", name], &*words(line).collect::<Vec<_>>()].concat());
            }
        }
        places
    }

    /// The real command line, in all places unless it names nodes; `FILE` stands for a file of them.
    pub(crate) fn command(&self, line: &str) -> Vec<OsString> {
        let mut command = vec![playdead().get_program().to_owned()];
        if line.contains("FILE") {
            command.extend(words(&line.replace("FILE", &self.nodes().display().to_string())).map(OsString::from));
        } else {
            let targets: Vec<_> = self.names.iter().flat_map(|name| ["--netns", name]).collect();
            command.extend(with_options(&targets, words(line)));
        }
        command
    }

    /// A file of nodes, `n0`, `n1`, ..., that are the places.
    pub(crate) fn nodes(&self) -> PathBuf {
        let node = |(index, name): (usize, &String)| {
            format!("[nodes.n{index}]\nnetns = \"{name}\"\naddresses = [\"10.99.0.{}\"]\n", index + 10)
        };
        let text: String = self.names.iter().enumerate().map(node).collect();
        fs::write(self.file(), text).unwrap();
        self.file()
    }

    fn file(&self) -> PathBuf {
        std::env::temp_dir().join(format!("playdead-{}.toml", self.names[0]))
    }

    pub(crate) fn run(&self, line: &str) -> Output {
        let command = self.command(line);
        Command::new(&command[0]).args(&command[1..]).output().unwrap()
    }

    /// Runs it, and it must succeed.
    #[track_caller]
    pub(crate) fn done(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// As the kernel has it, by another program than playdead.
    pub(crate) fn listed(&self) -> Listed {
        let list = |name: &String| run_in(&NetNs::named(name).unwrap(), &["nft", "-s", "list", "ruleset"]);
        self.names.iter().map(|name| without_hits(&timeless(&list(name)))).collect()
    }

    /// Waits until the kernel has removed the tables of a killed holder, and checks that `status` agrees.
    pub(crate) fn check_gone(&self) -> Result<(), String> {
        let listed = eventually("the tables are gone", || {
            let listed = self.listed();
            if listed.concat().is_empty() { Ok(listed) } else { Err(listed.concat()) }
        });
        self.check_status(&listed, None).map(drop)
    }

    /// Lets all packets pass, and marks the fault as being healed.
    pub(crate) fn pass(&self, name: &str) {
        for place in &self.names {
            let nft = |what: &str| ip(&["netns", "exec", place, "nft", what]);
            let listed = nft("list ruleset");
            let (mut table, mut chain) = (String::new(), String::new());
            for line in listed.lines() {
                match line.split_whitespace().collect::<Vec<_>>()[..] {
                    ["table", family, title, "{"] => {
                        table = format!("{family} {title}");
                        if title == format!("playdead-{name}") {
                            nft(&format!("add chain {table} healing"));
                        }
                    }
                    ["chain", title, "{"] => title.clone_into(&mut chain),
                    ["type", _, "hook", ..] if table.ends_with(&format!(" playdead-{name}")) => {
                        nft(&format!("insert rule {table} {chain} accept"));
                    }
                    _ => {}
                }
            }
        }
    }

    /// Shuts the gates of a fault.
    pub(crate) fn shut(&self, name: &str) {
        self.in_tables_of(name, |table| table.replacen("table", "flush set", 1) + " gate");
    }

    fn in_tables_of(&self, name: &str, command: impl Fn(&str) -> String) {
        for place in &self.names {
            let nft = |what: &str| ip(&["netns", "exec", place, "nft", what]);
            let tables = nft("list tables");
            for table in tables.lines().filter(|table| table.ends_with(&format!("playdead-{name}"))) {
                nft(&command(table));
            }
        }
    }

    /// `status` lists what nft does, and nothing else; and nothing in it is damaged, but for what is allowed.
    pub(crate) fn check_status(&self, listed: &Listed, allowed: Option<&str>) -> Result<serde_json::Value, String> {
        let output = self.run("status --json");
        let status: serde_json::Value =
            serde_json::from_slice(&output.stdout).map_err(|error| format!("status: {error}: {output:?}"))?;
        let mut told = BTreeMap::<_, BTreeSet<_>>::new();
        for fault in status["faults"].as_array().into_iter().flatten() {
            let is_allowed = |damage: &str| allowed.is_some_and(|allowed| damage.contains(allowed));
            if !fault["damage"].as_str().is_none_or(is_allowed) {
                return Err(format!("damaged: {fault}"));
            }
            let text = |key: &str| fault[key].as_str().unwrap_or_default().to_owned();
            told.entry(text("place")).or_default().insert(text("name"));
        }
        for (place, listed) in self.names.iter().zip(listed) {
            let told = told.remove(place).unwrap_or_default();
            if told != names(listed) {
                return Err(format!("status lists {told:?}, nft {:?} in {place}", names(listed)));
            }
        }
        Ok(status)
    }

    /// `heal` heals all, and nothing is left in the kernel.
    pub(crate) fn check_heal(&self) -> Result<(), String> {
        let output = self.run("heal --no-require-hits");
        if !output.status.success() {
            return Err(format!("heal: {output:?}"));
        }
        let left = self.listed().concat();
        if left.is_empty() { Ok(()) } else { Err(format!("not healed: {left}")) }
    }
}

impl Drop for Places {
    fn drop(&mut self) {
        for name in &self.names {
            let _ = NetNs::delete(name);
        }
        let _ = fs::remove_file(self.file());
    }
}

/// Like the counters, the elements of the hit sets depend on the traffic, and not on what a command has committed.
fn without_hits(listed: &str) -> String {
    let mut is_in_hit_set = false;
    let mut is_in_elements = false;
    let mut kept = Vec::new();
    for line in listed.lines() {
        if line.ends_with('{') {
            is_in_hit_set = line.starts_with("set hit_");
        }
        is_in_elements |= is_in_hit_set && line.starts_with("elements = ");
        if !is_in_elements {
            kept.push(line);
        }
        is_in_elements &= !line.ends_with('}');
    }
    kept.join("\n")
}

/// The faults whose tables stand in a listing.
fn names(listed: &str) -> BTreeSet<String> {
    let tables = listed.lines().filter_map(|line| line.strip_prefix("table ")?.split(' ').nth(1));
    tables.filter_map(Name::of_table).map(|name| name.to_string()).collect()
}
