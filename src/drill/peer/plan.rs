//! The rounds of a drill of one peer, and their faults.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::drill::options::{BASELINE_KIND, DrillKind, NO_FAULT, Options};
use crate::fault::time::seconds;
use crate::fault::{Connections, FaultRequest, Kind, OpenConnections, Shape};

pub(crate) struct PeerOptions {
    pub(crate) kinds: Vec<DrillKind>,
    /// The delay of `slow` in each direction.
    pub(crate) delay: Duration,
    /// Whether the peer is the server of `--server`.
    pub(crate) has_server: bool,
}

/// One run of the client.
pub(crate) struct Round<'a> {
    pub(super) options: &'a Options,
    pub(super) peer: &'a PeerOptions,
    /// Counted from 1. It is the number of the round's step in the record.
    pub(super) number: usize,
    /// `None` in the first round.
    pub(super) kind: Option<DrillKind>,
}

impl PeerOptions {
    /// Validates all options without resolving any names.
    pub(crate) fn check(&self, options: &Options, cluster: &Cluster) -> Result<(), String> {
        if options.jobs > Some(1) && options.service.is_some() {
            return Err("--jobs cannot be used with --request, because all rounds would call the same service".into());
        }
        options.check()?;
        for request in self.rounds(options).iter().flat_map(Round::faults) {
            cluster.check_request(&request)?;
        }
        Ok(())
    }

    /// The round without a fault, and then one for each kind.
    pub(super) fn rounds<'a>(&'a self, options: &'a Options) -> Vec<Round<'a>> {
        let mut rounds = vec![Round { options, peer: self, number: 1, kind: None }];
        for &kind in &self.kinds {
            if !rounds.iter().any(|round| round.kind == Some(kind)) {
                rounds.push(Round { options, peer: self, number: rounds.len() + 1, kind: Some(kind) });
            }
        }
        rounds
    }
}

impl Round<'_> {
    pub(crate) fn name(&self) -> &'static str {
        self.kind.map_or(BASELINE_KIND, DrillKind::name)
    }

    /// Whether it really kills or freezes the server of `--server`.
    pub(super) fn is_real(&self) -> bool {
        self.peer.has_server && self.kind.is_some_and(DrillKind::acts_on_server)
    }

    /// Describes the round in one line.
    pub(crate) fn describe(&self) -> String {
        let Some(kind) = self.kind else { return NO_FAULT.into() };
        let lasts = if kind.is_healed() { format!(" for {}", seconds(self.options.down)) } else { String::new() };
        format!("{} {}{lasts}", kind.name(), self.options.peers())
    }

    pub(super) fn shortest_duration(&self) -> Duration {
        self.options.settle * (1 + u32::from(self.kind.is_some_and(DrillKind::is_healed))) + self.options.down
    }

    /// The fault that the client sees, followed by the one that replaces it after `down`, if any. A real
    /// kill or freeze needs none.
    pub(super) fn faults(&self) -> Vec<FaultRequest> {
        self.kind.map_or_default(|kind| self.faults_of(kind))
    }

    /// A fault with the peers of the drill, also in the round without one.
    pub(super) fn example_fault(&self) -> FaultRequest {
        self.faults_of(self.kind.unwrap_or(self.peer.kinds[0])).into_iter().next().unwrap_or(self.fault(Kind::DeadHost))
    }

    fn faults_of(&self, kind: DrillKind) -> Vec<FaultRequest> {
        match kind {
            DrillKind::StartAlone | DrillKind::DeadBehindProxy => Vec::new(),
            DrillKind::DeadProcess | DrillKind::HungProcess if self.peer.has_server => Vec::new(),
            DrillKind::DeadProcess => vec![self.fault(Kind::DeadProcess(OpenConnections::Fin))],
            DrillKind::HungProcess => vec![self.fault(Kind::HungProcess(None))],
            DrillKind::DeadHost => vec![self.fault(Kind::DeadHost)],
            DrillKind::Forgotten => vec![FaultRequest { connections: Connections::Open, ..self.fault(Kind::DeadHost) }],
            DrillKind::Slow => vec![self.fault(Kind::Slow(Shape::with_delay(self.peer.delay)))],
            DrillKind::PowerCycle => [Kind::DeadHost, Kind::Rebooted]
                .map(|kind| FaultRequest { replace_by_name: true, ..self.fault(kind) })
                .into(),
        }
    }

    /// The hung process with which a power cycle begins. It acknowledges a request or a handshake, so that the client
    /// has nothing to retransmit and learns nothing of the reboot. Peers without a port are replaced by the `endpoints` in use.
    pub(super) fn prelude(&self, endpoints: &[SocketAddr]) -> Option<FaultRequest> {
        if self.kind != Some(DrillKind::PowerCycle) {
            return None;
        }

        let mut request = self.fault(Kind::HungProcess(None));
        if request.check().is_err() {
            request.peers =
                Arc::new(endpoints.iter().filter_map(|endpoint| endpoint.to_string().parse().ok()).collect());
        }
        (!request.peers.is_empty()).then_some(request)
    }

    fn fault(&self, kind: Kind) -> FaultRequest {
        match self.kind {
            Some(round) if self.options.may_have_several_jobs() => {
                self.options.with_name_suffix(round.name()).fault(kind)
            }
            _ => self.options.fault(kind),
        }
    }
}
