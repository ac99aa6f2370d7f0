//! Runs a round with a new client, on the nodes that have the drill's roles at its fault.
//!
//! An earlier round can move a role, even after its heal, because a member that returns may force an election.

mod fault;
mod real;
mod warm_up;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock};

use anyhow::Result;

use super::plan::Round;
use crate::cluster::Aliases;
use crate::drill::lab::Relay;
use crate::drill::options::{DrillKind, Limits, Options};
use crate::drill::service::{Log, Overlap, Server, Setup};
use crate::drill::stage::{Baseline, Execution, RoundContext};
use crate::inject::Sockets;
use crate::linux::thread::lock;
use crate::ops::{self, Subjects, Targets};
use crate::record::{RoundReport, RoundResult};

/// Maximum number of times that a round starts.
const MAX_ATTEMPTS: usize = 4;

/// What the rounds share.
#[derive(Default)]
pub(super) struct Shared {
    baseline: OnceLock<Baseline>,
    /// Held from the preparation of a fault to its commit, because a root session keeps only one prepared fault.
    injecting: Mutex<()>,
    /// The peers that no restart has made the client use.
    unused_peers: Mutex<BTreeSet<String>>,
    has_failed_round: AtomicBool,
}

/// One attempt at a round.
struct Attempt<'a> {
    execution: Execution<'a>,
    round: &'a Round<'a>,
    roles: &'a Aliases,
    shared: &'a Shared,
    netlink_sockets: Sockets,
    /// Those for the recovery grow by the time that the server needs to become ready.
    limits: Limits,
    server: Option<&'a mut Server>,
    /// Has the server's ports in `dead-behind-proxy`.
    proxy: Option<Relay>,
}

/// Options with nodes in place of their roles.
pub(super) struct Resolved {
    pub(super) options: Options,
    roles: Aliases,
}

impl Round<'_> {
    /// The round without a fault must run first. The `server` must be up.
    pub(super) fn run(
        &self,
        context: &RoundContext,
        shared: &Shared,
        mut server: Option<&mut Server>,
    ) -> Result<RoundReport> {
        for _ in 0..MAX_ATTEMPTS {
            let Resolved { options, roles } = resolve_roles(context.setup)?;
            let round = Round { options: &options, ..*self };
            if let Some(report) = round.attempt(context, shared, &roles, server.as_deref_mut())? {
                shared.has_failed_round.fetch_or(report.result == RoundResult::Failed, Ordering::Relaxed);
                let roles = roles.iter().map(|(role, nodes)| (role.to_owned(), nodes.to_vec())).collect();
                return Ok(RoundReport { roles, ..report });
            }
        }
        Ok(RoundReport {
            kind: self.kind.map_or_default(DrillKind::name),
            result: RoundResult::Untested,
            reasons: vec![format!("a role moved to another node before the fault, {MAX_ATTEMPTS} times in a row")],
            hint: Some("wait until the cluster keeps its leader, or name a node".into()),
            ..RoundReport::default()
        })
    }

    /// `None` if a role has moved while the client warmed up.
    fn attempt(
        &self,
        context: &RoundContext,
        shared: &Shared,
        roles: &Aliases,
        server: Option<&mut Server>,
    ) -> Result<Option<RoundReport>> {
        let options = self.options;
        let baseline = shared.baseline.get();
        let service = context.prepare_service(options)?;
        let faults = {
            let _injecting = lock(&shared.injecting);
            context.resolve(options.on_targets(self.example_fault()))?
        };
        let judge = baseline.map_or(options.judge, |baseline| Some(baseline.judge));
        let mut client = context.create_client(options, judge, service, faults.clone())?;
        client.log().accepts_redirects = baseline.is_none_or(|baseline| baseline.has_redirects);
        if server.is_some() && baseline.is_none() {
            client.log().keep_next_message();
        }
        if let Some(requests) = &mut client.requests
            && options.service.as_ref().is_some_and(|service| service.is_paced)
        {
            match baseline {
                Some(baseline) => requests.every = requests.every.max(baseline.request_interval),
                None => requests.overlap = Overlap::After(options.down / 2),
            }
        }

        let execution = Execution::new(context, options, &mut client, &faults);
        execution.phase(if options.command.is_some() { "starting the client" } else { "sending requests" });
        let mut attempt = Attempt {
            execution,
            round: self,
            roles,
            shared,
            netlink_sockets: Sockets::default(),
            limits: options.limits,
            server,
            proxy: None,
        };
        let result = match self.kind.zip(baseline) {
            Some((kind, baseline)) => attempt.with_fault(kind, baseline.pace),
            None => attempt.without_fault().map(Some),
        };

        // What the client prints when it is terminated does not count.
        let trace = attempt.execution.client.log().trace.clone();
        let ended = context.heal().and(attempt.execution.client.end());
        if !matches!(result, Ok(None)) {
            attempt.execution.record(&trace);
        }
        result.and_then(|report| ended.map(|()| report))
    }
}

impl Attempt<'_> {
    fn log(&self) -> MutexGuard<'_, Log> {
        self.execution.client.log()
    }

    fn without_fault(&mut self) -> Result<RoundReport> {
        let mut observed = self.execution.without_fault(self.round.options.down);
        if self.server.is_some() {
            observed = observed.map_err(|error| self.execution.explain(error));
        }
        let (baseline, report) = observed?;
        self.shared.baseline.get_or_init(|| baseline);
        Ok(report)
    }

    fn has_role_moved(&self) -> Result<bool> {
        Ok(!self.roles.is_empty() && resolve_roles(self.execution.context.setup)?.roles != *self.roles)
    }
}

/// Looks up which nodes have the roles now.
pub(super) fn resolve_roles(setup: &Setup) -> Result<Resolved> {
    let cluster = &setup.executor.cluster;
    let mut options = setup.options.clone();
    let mut roles = Aliases::default();
    if !ops::roles(cluster, &options.request, &options.selectors).is_empty() {
        let peers = options.request.peers_and_filters().cloned().collect();
        roles = setup.executor.resolve_roles(Subjects { peers, selectors: options.selectors.clone() })?;
        ops::expand_aliases(&roles, &mut options.request, &mut options.selectors);
    }

    if options.selectors.iter().any(|selector| selector.is_remote(cluster)) {
        // A remote commit is scheduled ahead, which would distort the times.
        Targets::open(cluster, &options.selectors)?.require_local("drill")?;
    }
    Ok(Resolved { options, roles })
}
