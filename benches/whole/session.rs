//! Faults in one `playdead session`: one after another beside nft with plain drop rules.
//!
//! nft records no evidence. playdead's rules record hits, and a cycle lists the TCP sockets three times, or twice with
//! `require-hits: false`. Each listing walks a kernel hash table that all namespaces share, so its cost depends on the
//! size of that table even if the namespace has no sockets. An injection can wait for pending ACKs, but this benchmark
//! has none.
//!
//! The session row for `dead-process` uses a local server that shares its cgroup. Each cycle scans `/proc` for the
//! server's processes and moves them to their own cgroup and back. The kernel can make a move wait for an RCU grace
//! period. On a two-core VM, a program that only writes to `cgroup.procs` needs about 16 ms in total for a move and its
//! return, if they are at least 20 ms apart.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use playdead::linux::netns::NetNs;
use playdead::linux::process::cgroup::scope;
use procfs_core::FromRead;
use procfs_core::process::Status;
use serde_json::{Value, json};

use crate::Extent;
use crate::connections::{SERVER, start_server};
use crate::contest::{Contest, Turn};
use crate::one::{BY_NFT, tempfile};
use crate::places::Places;
use crate::process::{self, playdead};
use crate::report::Row;
use crate::summary::NFT;

const CYCLES: u32 = 30;

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let places = &Places::pair("session")?;
    let client = &places.open(0)?;
    let mut rows = Vec::new();
    for kind in ["dead-host", "slow:delay=10ms"] {
        let inject = json!({ "do": "inject", "kind": kind, "peers": ["10.99.0.2"], "name": "cycle" });
        let mut optional = inject.clone();
        optional["require-hits"] = false.into();
        let contest = beside_nft(extent, client, &[&inject, &optional])?;

        let title = format!("session, inject and heal {kind}");
        rows.push(Row::of(&contest, &title, 0, 1, (NFT, 0)).goal(0.5));
        rows.push(Row::of(&contest, &format!("{title}, hits optional"), 0, 2, (NFT, 0)).goal(0.5));
    }
    rows.push(moved_server_row(extent, &places.open(1)?)?);
    Ok(rows)
}

/// nft is the first contestant, followed by one for each request.
fn beside_nft(extent: Extent, ns: &NetNs, requests: &[&Value]) -> Result<Contest> {
    let file = tempfile("session", BY_NFT)?;
    let mut turns: Vec<Turn> = vec![Box::new(|| Ok(vec![ns.run(|| ms_per_nft_cycle(&file))??]))];
    for inject in requests {
        turns.push(Box::new(|| Ok(vec![ms_per_cycle(ns, inject)?])));
    }
    let contest = Contest::hold(extent.rounds(15), &mut turns);
    std::fs::remove_file(&file)?;
    contest
}

fn ms_per_nft_cycle(file: &str) -> Result<f64> {
    let mut ms = 0.0;
    for _ in 0..CYCLES {
        ms += process::line("nft", &format!("-f {file}"))?.ms + process::line("nft", "delete table inet cut")?.ms;
    }
    Ok(ms / f64::from(CYCLES))
}

/// The server shares the cgroup of this process, so each cycle moves it to its own and back.
fn moved_server_row(extent: Extent, ns: &NetNs) -> Result<Row> {
    let (mut server, _) = start_server(ns, 0)?;
    let inject = &json!({ "do": "inject", "kind": "dead-process", "peers": [SERVER], "name": "cycle" });
    let contest = check_move(ns, inject, &server).and_then(|()| beside_nft(extent, ns, &[inject]));
    server.kill()?;
    server.wait()?;

    let title = "session, inject and heal dead-process on a server that must move";
    Ok(Row::of(&contest?, title, 0, 1, (NFT, 0)))
}

fn check_move(ns: &NetNs, inject: &Value, server: &Child) -> Result<()> {
    let mut session = Session::start(ns)?;
    session.request(inject)?;
    let cgroups = std::fs::read_to_string(format!("/proc/{}/cgroup", server.id()))?;
    session.end()?;
    ensure!(cgroups.contains(scope::PREFIX), "the server was not moved; this needs a writable cgroup v2");
    Ok(())
}

/// The mean, so that a wait counts even if it occurs only in some cycles.
fn ms_per_cycle(ns: &NetNs, inject: &Value) -> Result<f64> {
    let mut session = Session::start(ns)?;
    session.request(&json!({ "do": "capabilities" }))?;
    let start = Instant::now();
    for _ in 0..CYCLES {
        session.request(inject)?;
        session.heal("cycle")?;
    }
    let ms = (start.elapsed() / CYCLES).as_secs_f64() * 1e3;
    session.end().map(|()| ms)
}

pub(crate) fn cpu_ms_of_children() -> Result<f64> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    Ok(f64::from(u32::try_from((usage.user_time() + usage.system_time()).num_milliseconds())?))
}

/// A running `playdead session`.
pub(crate) struct Session {
    child: Child,
    replies: BufReader<ChildStdout>,
}

impl Session {
    pub(crate) fn start(ns: &NetNs) -> Result<Self> {
        let mut command = Command::new(playdead());
        command.arg("session").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = ns.run(|| command.spawn())?.context("cannot run playdead")?;
        let replies = BufReader::new(child.stdout.take().context("no pipe from the session")?);
        Ok(Self { child, replies })
    }

    pub(crate) fn inject(&mut self, kind: &str, peer: &str, name: &str) -> Result<()> {
        self.request(&json!({ "do": "inject", "kind": kind, "peers": [peer], "name": name })).map(drop)
    }

    pub(crate) fn heal(&mut self, name: &str) -> Result<()> {
        let reply = self.request(&json!({ "do": "heal", "names": [name] }))?;
        ensure!(reply["document"]["healed"][0]["name"] == name, "{name} was not healed: {reply}");
        Ok(())
    }

    pub(crate) fn request(&mut self, request: &Value) -> Result<Value> {
        self.child.stdin.as_mut().context("no pipe to the session")?.write_all(format!("{request}\n").as_bytes())?;
        let mut line = String::new();
        self.replies.read_line(&mut line)?;
        serde_json::from_str::<Value>(&line)?.get("ok").cloned().with_context(|| format!("{request} failed: {line}"))
    }

    /// The most memory that it has had so far.
    pub(crate) fn peak_mib(&self) -> Result<f64> {
        let status = Status::from_file(format!("/proc/{}/status", self.child.id()))?;
        let kib = status.vmhwm.context("the session has exited")?;
        Ok(f64::from(u32::try_from(kib)?) / 1024.0)
    }

    /// `wait` closes the session's input.
    pub(crate) fn end(mut self) -> Result<()> {
        ensure!(matches!(self.child.wait()?.code(), Some(0 | crate::process::UNTESTED)), "the session failed");
        Ok(())
    }
}
