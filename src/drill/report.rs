//! Renders a drill's events for the terminal, as JSON and for the record.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::drill::Drill;
use crate::drill::etcd::{EtcdReport, IN_A_ROW};
use crate::drill::leaders::LeadersReport;
use crate::drill::options::BASELINE_KIND;
use crate::drill::peer::PeerReport;
use crate::mask::mask;
use crate::record::{DrillReport, Event, FORMAT, INSIDE_RECORD, RoundReport, RunResult, Stamped, step_order};
use crate::recorded_run::Ended;
use crate::render;

pub(crate) enum Report {
    Peer(PeerReport),
    Etcd(EtcdReport),
    Leaders(LeadersReport),
}

impl Report {
    /// The tables, and the details that do not fit in them. `out` is the directory of the record.
    pub(crate) fn sections(&self, rounds: &[&RoundReport], out: Option<&Path>) -> Vec<String> {
        match self {
            Self::Peer(_) => PeerReport::sections(rounds),
            Self::Etcd(report) => report.table(rounds).into_iter().chain(EtcdReport::details(rounds, out)).collect(),
            Self::Leaders(report) => report.sections(rounds, out),
        }
    }

    /// The last line. `rows` are the turns of the rounds with a fault.
    pub(crate) fn verdict(&self, rows: &[&RoundReport], result: RunResult, accepted: &[&str]) -> String {
        match self {
            Self::Peer(report) => report.verdict(rows, result, accepted),
            Self::Etcd(report) => report.verdict(rows, result, accepted),
            Self::Leaders(report) => report.verdict(rows, result, accepted),
        }
    }
}

/// Has what the record's events lack.
pub(crate) struct Reporter {
    report: Report,
    round_names: Vec<&'static str>,
    accepted: Vec<&'static str>,
    out: Option<PathBuf>,
}

impl Reporter {
    pub(crate) fn new(drill: &Drill, out: Option<PathBuf>) -> Self {
        let accepted = drill.options().gate.accepted.clone();
        Self { report: drill.report(), round_names: drill.round_names(), accepted, out }
    }

    pub(crate) fn document(&self, events: &[Stamped], ended: &Ended) -> Value {
        let mut document = json!({
            "format": render::FORMAT,
            "outcome": ended.outcome,
            "failed": ended.failed.iter().map(|line| mask(line)).collect::<Vec<_>>(),
            "took_ms": took_ms(events),
            "record": self.out.as_ref().map(|directory| json!({ "directory": directory, "format": FORMAT })),
            "rounds": rounds(events),
        });
        if let Report::Etcd(report) | Report::Leaders(LeadersReport { with_one_copy: Some(report), .. }) = &self.report
        {
            document["etcd"] = json!(report.cluster);
        }
        document
    }

    /// The report for the terminal. `location` ends its last line.
    pub(crate) fn text(&self, events: &[Stamped], outcome: RunResult, location: &str) -> String {
        let rounds = rounds(events);
        let verdict = self.verdict(&rounds, outcome);

        let mut sections = self.report.sections(&rounds, self.out.as_deref());
        sections.push(format!("drill: {verdict} [{:.1} s]{location}\n", took_ms(events) / 1e3));
        sections.join("\n")
    }

    /// The same for the record. A running drill has no `outcome`.
    pub(crate) fn for_record(&self, events: &[Stamped], outcome: Option<RunResult>) -> DrillReport {
        let rounds = rounds(events);
        let mut round_names = self.round_names.clone();
        if rounds.iter().any(|round| round.kind == IN_A_ROW.name) {
            round_names.push(IN_A_ROW.name);
        }
        DrillReport {
            round_names,
            body: self.report.sections(&rounds, Some(Path::new(INSIDE_RECORD))).join("\n"),
            verdict: outcome.map(|outcome| self.verdict(&rounds, outcome)),
        }
    }

    fn verdict(&self, rounds: &[&RoundReport], outcome: RunResult) -> String {
        let with_faults = &rounds[rounds.partition_point(|round| round.kind == BASELINE_KIND)..];
        self.report.verdict(with_faults, outcome, &self.accepted)
    }
}

fn rounds(events: &[Stamped]) -> Vec<&RoundReport> {
    let mut rounds = Vec::new();
    for Stamped { step, event, .. } in events {
        if let Event::Round(round) = event {
            rounds.push((step.as_deref().unwrap_or_default(), &**round));
        }
    }
    rounds.sort_by_key(|(step, _)| step_order(step));

    // Each job of `--etcd` has a round without a fault. The report has one, and never hides one that did not pass.
    let baselines = rounds.partition_point(|(_, round)| round.kind == BASELINE_KIND);
    let shown = rounds.drain(..baselines).min_by_key(|(_, round)| (!round.fails_drill(), round.is_set_aside));
    shown.into_iter().chain(rounds).map(|(_, round)| round).collect()
}

fn took_ms(events: &[Stamped]) -> f64 {
    events.last().map_or(0.0, |last| last.ms)
}
