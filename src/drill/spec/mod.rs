//! The options of a drill, and the rounds and faults that follow from them.

mod kind;
mod pair;
mod patterns;
mod plan;
mod request;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) use self::kind::DrillKind;
pub(crate) use self::pair::{PairFailure, PairOptions};
pub(super) use self::patterns::{Class, Stream};
pub(crate) use self::patterns::{Pattern, Patterns};
pub(super) use self::plan::{Complication, Demand, Effect, Need, Step};
pub(crate) use self::plan::{Plan, Victims};
pub(crate) use self::request::Request;
use super::container::ContainerService;
use super::gate::Gate;
use crate::cluster::Cluster;
use crate::fault::time::seconds;
use crate::fault::{Connections, FaultRequest, Kind, Lifetime, OpenConnections, ProgramScope, Shape, joined};
use crate::ops::{Inside, TargetSelector};

pub(super) const NO_FAULT: &str = "no fault";
/// The `kind` of the round without a fault.
pub(crate) const BASELINE_KIND: &str = "no-fault";

/// What counts as one operation of the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub(crate) enum Judge {
    /// The client keeps running and prints a line per operation.
    Lines,
    /// Each run is one operation.
    ExitCode,
    /// Each request of `--request` is one operation.
    #[cfg_attr(feature = "cli", value(skip))]
    Requests,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Limits {
    /// The limit for a hang under the fault.
    pub(crate) notice: Duration,
    pub(crate) recover: Option<Duration>,
    /// The limit for the time between two successes.
    pub(crate) gap: Option<Duration>,
    /// Replaces `notice` and `recover` for connections.
    pub(crate) stuck: Option<Duration>,
    /// How long to wait for the client to work, before and after a fault.
    pub(crate) timeout: Duration,
    /// Whether a long-running client may exit under a fault.
    pub(crate) allows_restart: bool,
    /// Whether the client may succeed under a fault without another server.
    pub(crate) allows_offline: bool,
    /// Whether errors that keep returning between successes fail a round even without `gap`.
    pub(crate) is_strict: bool,
}

impl Limits {
    /// Every drill with `--etcd` has this limit.
    pub(crate) fn for_gaps(self) -> Duration {
        self.gap.unwrap_or(self.timeout)
    }

    pub(crate) fn for_recovery(self) -> Duration {
        self.recover.unwrap_or(self.timeout)
    }
}

/// How a drill exercises a service.
#[derive(Debug, Clone)]
pub(crate) struct Service {
    pub(crate) request: Request,
    /// The interval between requests.
    pub(crate) every: Duration,
    /// Whether the round without a fault may lengthen that interval for a slow shell command.
    pub(crate) is_paced: bool,
}

/// The rounds of `--etcd`, and the shell commands that run beside the requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct EtcdOptions {
    /// The rounds with one copy.
    pub(crate) plans: Vec<&'static Plan>,
    /// Set with `--leads`.
    pub(crate) pair: Option<PairOptions>,
    pub(crate) setup: Option<String>,
    pub(crate) always: Option<String>,
    pub(crate) when_alone: Option<String>,
    pub(crate) container: Option<ContainerService>,
    /// The number of the job that runs these rounds, counted from 1.
    pub(crate) job: usize,
}

#[derive(Debug, Clone)]
pub(crate) struct Drill {
    /// Set with `--etcd`. The peers are then the members, and each round chooses among them.
    pub(crate) etcd: Option<EtcdOptions>,
    /// The client, quoted for the shell. `None` for a service that is already running.
    pub(crate) command: Option<String>,
    pub(crate) service: Option<Service>,
    /// How many rounds run at the same time.
    pub(crate) jobs: usize,
    /// Whether the client runs in the drill's only target, rather than in playdead's own namespace.
    pub(crate) is_inside: bool,
    /// `None` detects the type of the client in the first round.
    pub(crate) judge: Option<Judge>,
    pub(crate) patterns: Patterns,
    /// The name, peers and filters of every fault. Each round sets the kind.
    pub(crate) request: FaultRequest,
    pub(crate) selectors: Vec<TargetSelector>,
    /// With `--etcd`, the faults that its rounds are made of.
    pub(crate) kinds: Vec<DrillKind>,
    pub(crate) down: Duration,
    /// The delay of `slow` in each direction.
    pub(crate) delay: Duration,
    /// How long the client must succeed without interruption to count as working.
    pub(crate) settle: Duration,
    pub(crate) limits: Limits,
    pub(crate) gate: Gate,
}

/// One run of the client.
pub(super) struct Round<'a> {
    pub(super) drill: &'a Drill,
    /// Counted from 1. It is the number of the round's step in the record.
    pub(super) number: usize,
    /// `None` in the first round.
    pub(super) kind: Option<DrillKind>,
}

impl Drill {
    /// Describes the drill for the record.
    pub(super) fn about(&self) -> String {
        let running = || self.service.as_ref().map(|service| format!("the service behind `{}`", service.request));
        let client = self.command.as_ref().map(|command| format!("`{command}`")).or_else(running);
        let peers = if self.etcd.is_some() { "etcd".into() } else { self.peers() };
        format!("How {} copes with failures of {peers}.", client.unwrap_or_default())
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.command.is_none() {
            notes
                .push("drill does not restart the service, so damage from one round can carry over to the next".into());
        }
        if let Some(EtcdOptions { plans, when_alone: Some(_), .. }) = &self.etcd
            && !plans.iter().any(|plan| plan.leaves_service_alone())
        {
            notes.push("--when-alone does not run; add all-refused or all-silent to --kinds".into());
        }
        if self.pair().is_some() && self.etcd_plans().is_empty() && self.service.is_some() {
            notes.push("--request does not run, because --kinds has only rounds with two copies".into());
        }
        if self.etcd.as_ref().is_some_and(|etcd| etcd.always.is_some() && etcd.plans.is_empty()) {
            notes.push("--always does not run in the rounds with two copies".into());
        }
        let mut unselected = self.gate.accepted.clone();
        unselected.retain(|name| !self.round_names().contains(name));
        if !unselected.is_empty() {
            notes.push(format!("--accept has no effect on {}, which --kinds omits", unselected.join(", ")));
        }
        notes
    }

    /// The `kind` of each round in its report, in order.
    pub(crate) fn round_names(&self) -> Vec<&'static str> {
        let Some(etcd) = &self.etcd else {
            return self.rounds().iter().map(|round| round.kind.map_or(BASELINE_KIND, DrillKind::name)).collect();
        };
        // A round with two copies begins without a fault, and so needs no baseline.
        let mut names = if etcd.plans.is_empty() { Vec::new() } else { vec![BASELINE_KIND] };
        names.extend(etcd.plans.iter().map(|plan| plan.name));
        names.extend(self.pair_rounds().iter().map(|failure| failure.name()));
        names
    }

    pub(crate) fn pair(&self) -> Option<&PairOptions> {
        self.etcd.as_ref()?.pair.as_ref()
    }

    /// The rounds with two copies. They follow all others.
    pub(crate) fn pair_rounds(&self) -> &[PairFailure] {
        self.pair().map_or(&[], |pair| &pair.rounds)
    }

    pub(super) fn container(&self) -> Option<&ContainerService> {
        self.etcd.as_ref()?.container.as_ref()
    }

    pub(super) fn peers(&self) -> String {
        joined(self.request.peers.iter().map(|peer| &peer.text), " ")
    }

    /// Validates the options without resolving any names.
    pub(crate) fn check(&self, cluster: &Cluster) -> Result<(), String> {
        // With `--etcd`, each of these is the default of the other, so the user may have given either.
        let mut too_long = vec![("--max-gap", self.limits.gap), ("--notice-within", Some(self.limits.notice))];
        too_long.retain(|(_, limit)| *limit > Some(self.down));
        if !too_long.is_empty() {
            let options = joined(too_long.iter().map(|(option, _)| option), " and ");
            return Err(format!("{options} must not exceed --down, or a stuck client would pass; increase --down"));
        }
        if self.is_inside && self.selectors.len() != 1 {
            return Err(Inside::NEEDS_ONE_TARGET.into());
        }
        if self.jobs > 1 && self.service.is_some() && self.etcd.is_none() {
            return Err("--jobs cannot be used with --request, because all rounds would call the same service".into());
        }
        if self.jobs > 1 && !matches!(self.request.scope, Some(ProgramScope::Command(_))) {
            return Err("--jobs gives each round its own `--scope command`, so it cannot use another scope".into());
        }
        if self.command.is_none() && matches!(self.request.scope, Some(ProgramScope::Command(_))) {
            return Err("--scope command needs a COMMAND; for a running service, use pid:PID or unit:NAME".into());
        }
        if self.service.as_ref().is_some_and(|service| service.every >= self.down) {
            return Err("--every must be shorter than --down, or the fault could fall between two requests".into());
        }
        if let Some(etcd) = &self.etcd {
            let has_check = etcd.always.is_some() || etcd.when_alone.is_some();
            if has_check && etcd.plans.is_empty() && !self.gate.has_kinds {
                return Err("--always and --when-alone run only in the rounds with one copy; add --request".into());
            }
            // The members are not known yet.
            return Ok(());
        }
        let mut requests = self.kinds.iter().flat_map(|kind| self.fault_requests(*kind));
        requests.try_for_each(|request| cluster.check_request(&request))
    }

    /// Describes each round in one line.
    pub(super) fn titles(&self) -> Vec<String> {
        if self.etcd.is_none() {
            return self.rounds().iter().map(Round::describe).collect();
        }
        self.round_names().into_iter().map(|name| if name == BASELINE_KIND { NO_FAULT } else { name }.into()).collect()
    }

    /// The round without a fault, and then one for each kind.
    pub(super) fn rounds(&self) -> Vec<Round<'_>> {
        let mut rounds = vec![Round { drill: self, number: 1, kind: None }];
        for &kind in &self.kinds {
            if !rounds.iter().any(|round| round.kind == Some(kind)) {
                rounds.push(Round { drill: self, number: rounds.len() + 1, kind: Some(kind) });
            }
        }
        rounds
    }

    /// The fault that the client sees in a round, followed by the one that replaces it after `down`, if any.
    fn fault_requests(&self, kind: DrillKind) -> Vec<FaultRequest> {
        let request = |kind: Kind| {
            let connects_to = self.request.connects_to.clone().filter(|_| kind.needs_port());
            FaultRequest { kind, connects_to, lifetime: Lifetime::Held, ..self.request.clone() }.with_default_ports()
        };
        match kind {
            DrillKind::DeadProcess => {
                vec![request(Kind::DeadProcess(OpenConnections::Fin))]
            }
            DrillKind::HungProcess => vec![request(Kind::HungProcess(None))],
            DrillKind::DeadHost => vec![request(Kind::DeadHost)],
            DrillKind::Forgotten => vec![FaultRequest { connections: Connections::Open, ..request(Kind::DeadHost) }],
            DrillKind::Slow => vec![request(Kind::Slow(Shape::with_delay(self.delay)))],
            DrillKind::PowerCycle => [Kind::DeadHost, Kind::Rebooted]
                .map(|kind| FaultRequest { replace_by_name: true, ..request(kind) })
                .into(),
        }
    }
}

impl Round<'_> {
    /// Describes the round in one line.
    pub(super) fn describe(&self) -> String {
        let Some(kind) = self.kind else { return NO_FAULT.into() };
        let lasts = if kind.is_healed() { format!(" for {}", seconds(self.drill.down)) } else { String::new() };
        format!("{} {}{lasts}", kind.name(), self.drill.peers())
    }

    pub(super) fn shortest_duration(&self) -> Duration {
        self.drill.settle * (1 + u32::from(self.kind.is_some_and(DrillKind::is_healed))) + self.drill.down
    }

    /// The faults of the round, in order.
    pub(super) fn faults(&self) -> Vec<FaultRequest> {
        let requests = self.kind.into_iter().flat_map(|kind| self.drill.fault_requests(kind));
        requests.map(|request| self.for_this_round(request)).collect()
    }

    /// A fault with the peers of the drill, also in the round without one.
    pub(super) fn example_fault(&self) -> FaultRequest {
        self.for_this_round(self.drill.fault_requests(self.kind.unwrap_or(self.drill.kinds[0])).swap_remove(0))
    }

    /// The hung process with which a power cycle begins. It acknowledges a request or a handshake, so that the client
    /// has nothing to retransmit and learns nothing of the reboot. Peers without a port are replaced by the `endpoints` in use.
    pub(super) fn prelude(&self, endpoints: &[SocketAddr]) -> Option<FaultRequest> {
        let mut request = self
            .drill
            .fault_requests(DrillKind::HungProcess)
            .pop()
            .filter(|_| self.kind == Some(DrillKind::PowerCycle))?;
        if request.check().is_err() {
            request.peers =
                Arc::new(endpoints.iter().filter_map(|endpoint| endpoint.to_string().parse().ok()).collect());
        }
        (!request.peers.is_empty()).then(|| self.for_this_round(request))
    }

    /// Rounds that run at the same time need their own names and scopes.
    fn for_this_round(&self, mut request: FaultRequest) -> FaultRequest {
        if let Some(kind) = self.kind.filter(|_| self.drill.jobs > 1) {
            request.name = request.name.and_then(|name| format!("{name}-{}", kind.name()).parse().ok());
        }
        if let Some(scope @ ProgramScope::Command(_)) = &mut request.scope {
            *scope = scope_of_current_thread();
        }
        request
    }
}

/// The scope of the client of the round that runs on this thread.
pub(super) fn scope_of_current_thread() -> ProgramScope {
    ProgramScope::Command(nix::unistd::gettid().into())
}
