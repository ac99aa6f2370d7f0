//! Turns a step into a prepared operation. Nothing is applied here.

use std::time::Duration;

use anyhow::{Result, bail};

use super::ScenarioContext;
use crate::error::Usage;
use crate::fault::{HitCheck, PartitionRequest, PeerSpec};
use crate::inject::{NetnsTarget, Sockets};
use crate::ops::{self, PrepareOptions, Prepared, ProbeRequest, Subject, TargetSelector, Targets};
use crate::scenario::file::{Inject, Probe};
use crate::scenario::request::{FaultStep, PartitionStep, StepRequest, Then};

/// How much longer than planned a remote fault lasts if its host cannot be reached.
const LEASE_MARGIN: Duration = Duration::from_secs(1);
const NO_TARGET: &str = "the step needs a target; add --node, --netns, --pid, --container or --pod";

impl ScenarioContext {
    /// The request of a step, with the options of the run applied.
    pub(in crate::scenario) fn injection(&self, inject: &Inject) -> Result<StepRequest> {
        let mut injection = match inject {
            Inject::Arguments(text) => (self.parser.injection)(text, self.plan.seed)?,
            Inject::Request(injection) => (**injection).clone(),
        };
        let (allow_lockout, allow_host_network) = match &mut injection {
            StepRequest::Fault(FaultStep { request, .. }) => {
                (&mut request.allow_lockout, &mut request.allow_host_network)
            }
            StepRequest::Partition(PartitionStep { request: PartitionRequest { overrides, .. }, .. }) => {
                (&mut overrides.allow_lockout, &mut overrides.allow_host_network)
            }
        };
        *allow_lockout |= self.overrides.allow_lockout;
        *allow_host_network |= self.overrides.allow_host_network;
        Ok(injection)
    }

    /// `lasts` is the duration of the step.
    pub(in crate::scenario) fn prepare(
        &self,
        injection: &StepRequest,
        lasts: Option<Duration>,
        dry_run: bool,
        sockets: &mut Sockets,
    ) -> Result<Prepared> {
        let (subject, flap) = match injection.clone() {
            StepRequest::Partition(step) => (Subject::Partition(step.request), None),
            StepRequest::Fault(step) => {
                let selectors = self.fault_selectors(&step)?;
                (Subject::Fault { request: step.request, selectors, seed: step.seed }, step.flap)
            }
        };
        let local_only = matches!(injection.then(), Some(Then::Run(_))).then_some("--then");
        let remote_lease = lasts.map(|lasts| lasts + LEASE_MARGIN);
        let requires_hits = self.scenario.requires_hits(injection.require_hits());
        let hit_check = HitCheck::required_if(requires_hits);
        let options = PrepareOptions {
            dry_run,
            is_step: true,
            hit_check,
            allows_no_hits: !requires_hits,
            local_only,
            remote_lease,
        };
        self.executor.prepare(&ops::Injection { subject, flap }, options, sockets)
    }

    pub(super) fn fault_targets(&self, step: &FaultStep) -> Result<Targets> {
        let targets = self.targets(&self.fault_selectors(step)?)?;
        if matches!(step.then, Some(Then::Run(_))) {
            targets.require_local("--then")?;
        }
        Ok(targets)
    }

    /// Without a target, a fault is injected on the nodes that are its peers, as with `--nodes` on the command line.
    fn fault_selectors(&self, step: &FaultStep) -> Result<Vec<TargetSelector>> {
        if !step.selectors.is_empty() {
            return Ok(step.selectors.clone());
        }

        let selectors = ops::peer_selectors(&self.cluster, &step.request.peers)?;
        if let Some(name) = step.request.peers.iter().find_map(PeerSpec::name)
            && selectors.is_empty()
            && !self.cluster.has_name(name)
        {
            let nodes = self.cluster.names().join(", ");
            bail!(Usage(format!("unknown node {name:?}; nodes: {nodes}; if it is a host name, {NO_TARGET}")));
        }
        require_target(&selectors)?;
        Ok(selectors)
    }

    pub(in crate::scenario) fn prepare_probe(&self, probe: &Probe) -> Result<(ProbeRequest, NetnsTarget)> {
        let step = (self.parser.probe)(&probe.arguments)?;
        let target =
            self.targets(&ops::expand_selectors(&probe.aliases, &step.selectors))?.into_single("a probe step")?;
        let peers = self.cluster.substitute_nodes(&probe.aliases.expand_peers(&step.request.peers), &[])?;
        Ok((ProbeRequest { peers, ..step.request }, target))
    }

    fn targets(&self, selectors: &[TargetSelector]) -> Result<Targets> {
        require_target(selectors)?;
        Targets::of_step(&self.cluster, selectors)
    }
}

fn require_target(selectors: &[TargetSelector]) -> Result<()> {
    if selectors.is_empty() {
        bail!(Usage(NO_TARGET.into()));
    }
    Ok(())
}
