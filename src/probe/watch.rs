//! Probes in two phases: opens connections before an event, and runs all probes after it.

use std::io::{PipeWriter, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::{self, JoinHandle, ScopedJoinHandle};
use std::time::Instant;

use anyhow::{Context, Result, anyhow};

use super::gate::Gate;
use super::open::{Opened, open};
use super::trace::Ended;
use super::{Observation, Options, Probe, ping, raw_ping, tcp, udp};
use crate::linux::netns::NetNs;

/// Open connections under observation, and what is still to be probed.
///
/// If it is dropped before [`finish`](Self::finish), its threads exit by themselves.
#[must_use = "nothing is reported before `finish`"]
pub struct Watch<'a> {
    ns: &'a NetNs,
    targets: Vec<SocketAddr>,
    how: Options,
    zero: Option<Instant>,
    starter: PipeWriter,
    #[expect(dead_code, reason = "held open: a pipe that nobody reads any more would fail, or raise SIGPIPE")]
    gate: Arc<Gate>,
    watching: Vec<JoinHandle<Result<Ended>>>,
}

impl<'a> Watch<'a> {
    /// Opens and watches the connections that `how` needs before the event, from inside `ns`. A failure to connect is
    /// an observation. Fails if `ns` cannot be entered, or if sockets or threads cannot be created.
    pub fn open(ns: &'a NetNs, targets: &[SocketAddr], how: &Options) -> Result<Self> {
        let (reader, starter) = std::io::pipe().context("cannot create a pipe")?;
        let gate = Arc::new(Gate::new(reader));
        let jobs = jobs(targets, how, Probe::opens_before);
        let opened = in_parallel(ns, jobs, |(target, probe)| open(target, probe, how))?;
        let watching = opened.into_iter().map(|opened| watch(opened, &gate, how)).collect::<Result<_>>()?;
        Ok(Self { ns, targets: targets.to_vec(), how: how.clone(), zero: None, starter, gate, watching })
    }

    /// Marks time zero, the start of the event.
    pub fn event(&mut self) {
        self.zero = Some(Instant::now());
    }

    /// Call this after the event. Runs every probe, sends on the open connections that should, and watches them for the
    /// timeout. Returns the observations by target and probe. Without [`event`](Self::event), time zero is now. Fails
    /// as [`open`](Self::open) does.
    pub fn finish(mut self) -> Result<Vec<Observation>> {
        let zero = self.zero.unwrap_or_else(Instant::now);
        self.starter.write_all(b"!").context("cannot start the probes on open connections")?;
        let how = &self.how;
        let jobs = jobs(&self.targets, how, |probe| !probe.opens_before());
        let mut ended = in_parallel(self.ns, jobs, |(target, probe)| match probe {
            Probe::Udp | Probe::UdpRecverr => udp::probe(target, probe, how),
            Probe::Ping => ping::probe(target, how),
            Probe::RawPing => raw_ping::probe(target, how),
            Probe::PollConnect => tcp::poll_probe(target, how),
            _ => tcp::probe(target, how),
        })?;
        for thread in self.watching {
            ended.push(thread.join().map_err(|_| anyhow!("connection watcher thread panicked"))??);
        }
        let mut observations: Vec<_> = ended.into_iter().map(|ended| ended.since(zero)).collect();
        let place = |target| self.targets.iter().position(|known| *known == target);
        observations.sort_by_key(|seen| (place(seen.target), seen.probe));
        Ok(observations)
    }
}

fn watch(opened: Opened, gate: &Arc<Gate>, how: &Options) -> Result<JoinHandle<Result<Ended>>> {
    let gate = Arc::clone(gate);
    let how = how.clone();
    let thread = thread::Builder::new().name("probe".into()).spawn(move || opened.watch(&gate, &how))?;
    Ok(thread)
}

/// Pairs every target with every selected probe, ignoring duplicate addresses.
fn jobs(targets: &[SocketAddr], how: &Options, wanted: impl Fn(Probe) -> bool) -> Vec<(SocketAddr, Probe)> {
    let mut jobs = Vec::new();
    for target in targets {
        for probe in how.probes.iter().copied().filter(|probe| wanted(*probe)) {
            if !jobs.contains(&(*target, probe)) {
                jobs.push((*target, probe));
            }
        }
    }
    jobs
}

/// Runs every job on a thread of its own; threads started inside a namespace are inside it too.
fn in_parallel<J: Send, T: Send>(ns: &NetNs, jobs: Vec<J>, run: impl Fn(J) -> Result<T> + Sync) -> Result<Vec<T>> {
    let run = &run;
    ns.run(|| {
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for job in jobs {
                threads.push(thread::Builder::new().name("probe".into()).spawn_scoped(scope, move || run(job))?);
            }
            threads.into_iter().map(join).collect()
        })
    })?
}

fn join<T>(thread: ScopedJoinHandle<'_, Result<T>>) -> Result<T> {
    thread.join().map_err(|_| anyhow!("probe thread panicked"))?
}
