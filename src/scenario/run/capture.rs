//! Collects the nodes' logs, and captures their packets with tcpdump, while a scenario runs.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::cleanup::guard::Guard;
use crate::cleanup::job::Job;
use crate::cluster::Node;
use crate::error::Missing;
use crate::linux::file::open_unlinked;
use crate::linux::process::child::poll_until;
use crate::linux::process::output::{contains, last_line};
use crate::linux::process::tool::{STARTUP_TIMEOUT, Tool};
use crate::linux::rights::Rights;
use crate::record::Record;
use crate::scenario::context::ScenarioContext;

/// How long tcpdump may take to start capturing.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks that tcpdump is installed.
pub(crate) fn check() -> Result<()> {
    match Tool::new(Command::new("tcpdump").arg("--version"), STARTUP_TIMEOUT).run() {
        Ok(_) => Ok(()),
        Err(error) if error.is_not_installed() => {
            Err(Missing::new("--pcap needs tcpdump; install the tcpdump package").into())
        }
        Err(error) => Err(error).context("cannot run tcpdump"),
    }
}

/// Starts a capture on every node that has a namespace. Each capture stops when it is dropped.
pub(in crate::scenario) fn start(context: &ScenarioContext, record: &Record, guard: &Guard) -> Result<Vec<Job>> {
    let targets = context.running_targets()?;
    let nodes = targets.iter().map(|target| &target.label);
    nodes
        .map(|node| capture(context, record, guard, node).with_context(|| format!("cannot capture packets on {node}")))
        .collect()
}

fn capture(context: &ScenarioContext, record: &Record, guard: &Guard, node: &str) -> Result<Job> {
    let create = |end: &str| record.create(&format!("pcap/{node}.{end}"))?.context("--pcap needs --out");
    let file: File = create("pcap")?;
    let said: File = create("log")?;
    // In a user namespace, there may be no other user to switch to. Elsewhere, `-Z root` crashes tcpdump 4.99.4 of
    // Ubuntu 24.04.
    let user = if Rights::read()?.first_user_namespace { "" } else { "-Z root" };
    // Packets are read and written unbuffered, so that a crash loses nothing. tcpdump reports on stderr when it is
    // ready.
    let command = format!("exec tcpdump -i any -n -U --immediate-mode -s 256 -w - {user}");
    let mut script = context.script(&command, Some(node))?;
    script.env.insert("LC_ALL".into(), "C".into());
    let target = context.target(node)?;
    let mut tcpdump = Job::start(&script, Some(guard), |shell| {
        shell.stdout(file).stderr(said.try_clone()?);
        Ok(target.ns.run(|| shell.spawn())??)
    })?;
    let listens = || contains(&said, "listening on").unwrap_or(false);
    poll_until(tcpdump.started + START_TIMEOUT, || listens() || !matches!(tcpdump.has_ended(), Ok(false)));
    if !listens() {
        bail!("tcpdump failed to start: {}", last_line(&said)?);
    }
    Ok(tcpdump)
}

/// The nodes' logs with their initial lengths, so that only new output is copied.
pub(super) struct Logs(Vec<(Node, PathBuf, u64)>);

impl Logs {
    pub(in crate::scenario) fn mark(context: &ScenarioContext) -> Self {
        let logs = context.cluster.nodes().iter().filter_map(|node| {
            let path = node.log.clone()?;
            let node = node.clone();
            // A missing log may be created by a process that starts during the run.
            let length = open(&node, &path).and_then(|log| Ok(log.metadata()?.len())).unwrap_or(0);
            Some((node, path, length))
        });
        Self(logs.collect())
    }

    pub(super) fn copy(&self, record: &Record) {
        for (node, path, from) in &self.0 {
            match open(node, path) {
                Ok(log) => {
                    // A log that has shrunk was truncated or replaced, so copy all of it.
                    let from = log.metadata().map_or(0, |now| if now.len() < *from { 0 } else { *from });
                    record.copy(&format!("logs/{}.log", node.name), &log, from);
                }
                Err(error) => {
                    let text = format!("cannot copy the log of node {}: {}: {error:#}", node.name, path.display());
                    record.note(text);
                }
            }
        }
    }
}

fn open(node: &Node, path: &Path) -> Result<File> {
    node.open_files(|| open_unlinked(path))?
}
