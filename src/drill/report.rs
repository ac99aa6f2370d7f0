//! Renders the rounds of a drill.

use std::path::Path;

use crate::drill::etcd::{ClusterSummary, EtcdReport, LaterRounds};
use crate::drill::leaders::LeadersReport;
use crate::drill::peer::PeerReport;
use crate::record::{RoundReport, RunResult};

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
            Self::Etcd(report) => report.verdict(rows, result, accepted, LaterRounds::default()),
            Self::Leaders(report) => report.verdict(rows, result, accepted),
        }
    }

    pub(crate) fn cluster(&self) -> Option<&ClusterSummary> {
        match self {
            Self::Peer(_) => None,
            Self::Etcd(report) | Self::Leaders(LeadersReport { with_one_copy: report, .. }) => Some(&report.cluster),
        }
    }
}
