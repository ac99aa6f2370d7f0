//! A drill runs the user's service through failures, and judges how it copes.
//!
//! `peer`, `etcd` and `leaders` are the three drills, each with its options, rounds, judge and report. They rest on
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

use anyhow::Result;

use self::etcd::title;
pub(crate) use self::etcd::{EtcdDrill, EtcdOptions, Plan, Victims, is_after_stop};
pub(crate) use self::lab::{Etcd, Forward, LabConditions, RequestNamespace, check_space_for_labs};
use self::leaders::LeadersReport;
pub(crate) use self::leaders::{LeadersDrill, PairOptions, PairPlan};
pub(crate) use self::options::{DrillKind, Gate, Judge, Limits, Options, Pattern, Patterns, Request, Service};
pub(crate) use self::peer::{PeerDrill, PeerOptions};
use self::peer::{PeerReport, Round};
use self::report::Report;
pub(crate) use self::report::Reporter;
pub(crate) use self::service::{ContainerCommand, EngineName, Launch, Placement, Setup};
use self::stage::Stage;
use crate::cleanup::cancel::CancelToken;
use crate::record::Record;
use crate::recorded_run::{Ended, Header, begin};

/// The name of every drill in its record and its dry run.
pub(crate) const DRILL_NAME: &str = "drill";

/// A drill that is ready to run.
pub(crate) enum Drill {
    Peer(PeerDrill),
    Etcd(EtcdDrill),
    Leaders(LeadersDrill),
}

impl Drill {
    fn options(&self) -> &Options {
        match self {
            Self::Peer(drill) => &drill.setup.options,
            Self::Etcd(drill) | Self::Leaders(LeadersDrill { with_one_copy: drill, .. }) => &drill.options,
        }
    }

    /// The `kind` of each round in its report, in order.
    fn round_names(&self) -> Vec<&'static str> {
        match self {
            Self::Peer(drill) => drill.rounds().iter().map(Round::name).collect(),
            Self::Etcd(drill) => drill.etcd.round_names(),
            Self::Leaders(drill) => [drill.with_one_copy.etcd.round_names(), drill.pair.round_names()].concat(),
        }
    }

    fn report(&self) -> Report {
        match self {
            Self::Peer(drill) => Report::Peer(PeerReport { has_gap_limit: drill.setup.options.limits.gap.is_some() }),
            Self::Etcd(drill) => Report::Etcd(drill.report()),
            Self::Leaders(drill) => Report::Leaders(LeadersReport {
                with_one_copy: drill.with_one_copy.report(),
                rounds: drill.pair.plans.len(),
            }),
        }
    }

    /// Runs the rounds, then ends what their commands have left running. Returns an error only if it cannot start.
    pub(crate) fn run(mut self, record: &Record, cancel: &CancelToken) -> Result<Ended> {
        let guard = &begin(record, self.header())?;
        let (setups, own_notes) = match &self {
            Self::Peer(drill) => (vec![&drill.setup], Vec::new()),
            Self::Etcd(drill) | Self::Leaders(LeadersDrill { with_one_copy: drill, .. }) => {
                (drill.jobs.iter().map(|job| &job.setup).collect(), drill.notes())
            }
        };
        for setup in setups {
            setup.work.create(guard, &setup.privilege)?;
        }
        for text in self.notes(own_notes) {
            record.note(text);
        }
        record.zero();

        let stage = Stage::new(record, cancel, guard);
        match &mut self {
            Self::Peer(drill) => drill.run(&stage),
            Self::Etcd(drill) => drill.run(&stage),
            Self::Leaders(drill) => drill.run(&stage),
        }
        Ok(stage.finish())
    }

    fn notes(&self, mut notes: Vec<String>) -> Vec<String> {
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
        let (peers, titles): (_, Vec<_>) = match self {
            Self::Peer(drill) => (options.peers(), drill.rounds().iter().map(Round::describe).collect()),
            Self::Etcd(_) | Self::Leaders(_) => ("etcd".into(), self.round_names().into_iter().map(title).collect()),
        };
        Header {
            name: DRILL_NAME.into(),
            about: format!("How {} copes with failures of {peers}.", client.unwrap_or_default()),
            seed: 0,
            replay: None,
            nodes: Vec::new(),
            plan: (1..).zip(titles).map(|(number, title)| [format!("{number}"), title]).collect(),
        }
    }
}
