//! A drill runs the user's service through failures, and judges how it copes.
//!
//! `peer`, `etcd` and `leaders` are the three drills, each with its options, rounds, judge and report. `--server`
//! uses the first or the last. They rest on
//! `stage`, which schedules rounds and has the steps that they share, `service`, which runs the user's commands, `lab`,
//! which has the cluster, `evidence`, which measures what a client has done, and the `options` that they all have.

mod etcd;
mod evidence;
mod lab;
mod leaders;
mod options;
mod peer;
mod report;
mod service;
mod stage;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use anyhow::Result;

use self::etcd::title;
pub(crate) use self::etcd::{EtcdDrill, EtcdOptions, Plan, PrivateLabs, is_after_stop};
pub(crate) use self::lab::{Etcd, Forward, LabConditions, RequestNamespace, check_space_for_labs, service_node};
pub(crate) use self::leaders::{Coordinator, Labs, LeadersDrill, PairOptions, PairPlan};
pub(crate) use self::options::{DrillKind, Gate, Judge, Limits, Options, Pattern, Patterns, Request, Service};
pub(crate) use self::peer::{PeerDrill, PeerOptions, ServerDrill};
use self::peer::{PeerReport, Round};
use self::report::Report;
pub(crate) use self::report::Reporter;
pub(crate) use self::service::{
    Containers, EngineCall, EngineCalls, EngineChoice, EngineName, Launch, Placement, ServerOptions, Setup,
    run_as_engine,
};
use self::stage::Stage;
use crate::cleanup::cancel::CancelToken;
use crate::record::Record;
use crate::recorded_run::{Ended, Header, begin};

/// The name of every drill in its record and its dry run.
pub(crate) const DRILL_NAME: &str = "drill";

/// A drill that is ready to run.
pub(crate) enum Drill {
    Peer(PeerDrill),
    Server(ServerDrill),
    Etcd(EtcdDrill),
    Leaders(LeadersDrill),
}

impl Drill {
    fn options(&self) -> &Options {
        match self {
            Self::Peer(drill) => &drill.setup.options,
            Self::Server(drill) => &drill.options,
            Self::Etcd(drill) => &drill.options,
            Self::Leaders(drill) => &drill.options,
        }
    }

    /// The calls of container engines that its service makes.
    pub(crate) fn engine_calls(&self) -> Arc<EngineCalls> {
        Arc::clone(match self {
            Self::Peer(drill) => &drill.setup.engine_calls,
            Self::Server(drill) => &drill.launch.engine_calls,
            Self::Etcd(drill) => &drill.launch.engine_calls,
            Self::Leaders(drill) => &drill.launch.engine_calls,
        })
    }

    /// The rounds of `--etcd` with one copy.
    pub(crate) fn etcd(&self) -> Option<&EtcdDrill> {
        match self {
            Self::Peer(_) | Self::Server(_) => None,
            Self::Etcd(drill) => Some(drill),
            Self::Leaders(drill) => drill.with_one_copy(),
        }
    }

    /// The `kind` of each round in its report, in order.
    fn round_names(&self) -> Vec<&'static str> {
        match self {
            Self::Peer(drill) => drill.rounds().iter().map(Round::name).collect(),
            Self::Server(drill) => drill.rounds().iter().map(Round::name).collect(),
            Self::Etcd(drill) => drill.etcd.round_names(),
            Self::Leaders(drill) => drill.round_names(),
        }
    }

    /// The title of each round's step.
    pub(crate) fn titles(&self) -> Vec<String> {
        match self {
            Self::Peer(drill) => drill.rounds().iter().map(Round::describe).collect(),
            Self::Server(drill) => drill.rounds().iter().map(Round::describe).collect(),
            Self::Etcd(_) | Self::Leaders(_) => self.round_names().into_iter().map(title).collect(),
        }
    }

    fn report(&self) -> Report {
        match self {
            Self::Peer(_) | Self::Server(_) => Report::Peer(PeerReport {
                has_gap_limit: self.options().limits.gap.is_some(),
                has_only_server: matches!(self, Self::Server(_)),
            }),
            Self::Etcd(drill) => Report::Etcd(drill.report()),
            Self::Leaders(drill) => Report::Leaders(drill.report()),
        }
    }

    /// Runs the rounds, then ends what their commands have left running. Returns an error only if it cannot start.
    pub(crate) fn run(self, record: &Record, cancel: &CancelToken) -> Result<Ended> {
        let guard = &begin(record, self.header())?;
        // The other setups are created with their labs, when their rounds begin.
        if let Self::Peer(PeerDrill { setup, .. }) = &self {
            setup.work.create(guard, &setup.privilege)?;
        }
        for text in self.notes() {
            record.note(text);
        }
        record.zero();

        let stage = Stage::new(record, cancel, guard);
        match &self {
            Self::Peer(drill) => drill.run(&stage),
            Self::Server(drill) => drill.run(&stage),
            Self::Etcd(drill) => drill.run(&stage, self.round_names().len()),
            Self::Leaders(drill) => drill.run(&stage),
        }
        Ok(stage.finish())
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = self.etcd().map_or_default(EtcdDrill::notes);
        if self.options().command.is_none() {
            let text = "drill does not restart the service, so damage from one round can carry over to the next";
            notes.insert(0, text.into());
        }
        let mut unselected = self.options().gate.accepted.clone();
        unselected.retain(|name| !self.round_names().contains(name));
        if !unselected.is_empty() {
            notes.push(format!("--accept has no effect on {}, which --kinds omits", unselected.join(", ")));
        }
        notes
    }

    fn header(&self) -> Header {
        let options = self.options();
        let running = || options.service.as_ref().map(|service| format!("the service behind `{}`", service.request));
        let client = options.command.as_ref().map(|command| format!("`{command}`")).or_else(running);
        let peers = if self.etcd().is_some() { "etcd".into() } else { options.peers() };
        Header {
            name: DRILL_NAME.into(),
            about: format!("How {} copes with failures of {peers}.", client.unwrap_or_default()),
            seed: 0,
            replay: None,
            nodes: Vec::new(),
            plan: (1..).zip(self.titles()).map(|(number, title)| [format!("{number}"), title]).collect(),
        }
    }
}
