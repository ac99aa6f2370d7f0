//! The options that all drills have, and the faults that follow from them.

mod gate;
mod kind;
mod patterns;
mod request;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) use self::gate::Gate;
pub(crate) use self::kind::DrillKind;
pub(super) use self::patterns::{Class, Stream};
pub(crate) use self::patterns::{Pattern, Patterns};
pub(crate) use self::request::Request;
use crate::fault::{FaultRequest, Kind, Lifetime, PartitionRequest, ProgramScope, joined};
use crate::ops::{Inside, Subject, TargetSelector};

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

#[derive(Debug, Clone)]
pub(crate) struct Options {
    /// The client, quoted for the shell. `None` for a service that is already running.
    pub(crate) command: Option<String>,
    pub(crate) service: Option<Service>,
    /// The shell command of `--setup`.
    pub(crate) setup: Option<String>,
    /// How many rounds run at the same time. `None` lets drill choose, which needs a fresh lab for each round.
    pub(crate) jobs: Option<usize>,
    /// Whether the client runs in the drill's only target, rather than in playdead's own namespace.
    pub(crate) is_inside: bool,
    /// `None` detects the type of the client in the first round.
    pub(crate) judge: Option<Judge>,
    pub(crate) patterns: Patterns,
    /// The name, peers and filters of every fault. Each round sets the kind.
    pub(crate) request: FaultRequest,
    pub(crate) selectors: Vec<TargetSelector>,
    pub(crate) down: Duration,
    /// How long the client must succeed without interruption to count as working.
    pub(crate) settle: Duration,
    pub(crate) limits: Limits,
    pub(crate) gate: Gate,
}

impl Options {
    pub(super) fn peers(&self) -> String {
        joined(self.request.peers.iter().map(|peer| &peer.text), " ")
    }

    pub(super) fn may_have_several_jobs(&self) -> bool {
        self.jobs != Some(1)
    }

    /// Validates the options without resolving any names.
    pub(crate) fn check(&self) -> Result<(), String> {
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
        if self.jobs > Some(1) && !matches!(self.request.scope, Some(ProgramScope::Command(_))) {
            return Err("--jobs gives each round its own `--scope command`, so it cannot use another scope".into());
        }
        if self.command.is_none() && matches!(self.request.scope, Some(ProgramScope::Command(_))) {
            return Err("--scope command needs a COMMAND; for a running service, use pid:PID or unit:NAME".into());
        }
        if self.service.as_ref().is_some_and(|service| service.every >= self.down) {
            return Err("--every must be shorter than --down, or the fault could fall between two requests".into());
        }
        Ok(())
    }

    /// A fault of the round that runs on this thread.
    pub(super) fn fault(&self, kind: Kind) -> FaultRequest {
        let connects_to = self.request.connects_to.clone().filter(|_| kind.needs_port());
        let mut request = FaultRequest { kind, connects_to, lifetime: Lifetime::Held, ..self.request.clone() };
        if let Some(scope @ ProgramScope::Command(_)) = &mut request.scope {
            *scope = scope_of_current_thread();
        }
        request.with_default_ports()
    }

    pub(super) fn on_targets(&self, request: FaultRequest) -> Subject {
        Subject::Fault { request, selectors: self.selectors.clone(), seed: 0 }
    }

    pub(super) fn partition(&self, groups: [Vec<String>; 2]) -> Subject {
        let name = self.request.name.clone();
        let overrides = self.request.overrides();
        Subject::Partition(PartitionRequest { name, overrides, ..PartitionRequest::of_groups(groups.into()) })
    }

    /// Faults that are active at the same time need their own names, because the record matches a heal by name.
    pub(super) fn with_name_suffix(&self, suffix: &str) -> Self {
        let mut options = self.clone();
        options.request.name = options.request.name.and_then(|name| format!("{name}-{suffix}").parse().ok());
        options
    }
}

/// The scope of the client of the round that runs on this thread.
pub(super) fn scope_of_current_thread() -> ProgramScope {
    ProgramScope::Command(nix::unistd::gettid().into())
}
