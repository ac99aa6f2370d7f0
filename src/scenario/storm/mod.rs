//! Generates a scenario of random faults from a seed.

pub(super) mod lab_route;
pub(super) mod victims;

use std::time::Duration;

use fastrand::Rng;

use super::file::expand::{MAX_PLAN_BYTES, Plan, PlannedStep};
use super::file::{Action, Condition, Inject, Names, Run, Scenario, Sleep, Step, Test};
use super::request::{FaultStep, PartitionStep, StepRequest, Then};
use crate::cleanup::verb::Verb;
use crate::cluster::Node;
use crate::fault::time::seconds;
use crate::fault::{
    Code, FaultRequest, Kind, Lifetime, Loss, LossScope, OpenConnections, PartitionRequest, PeerSpec, Ports, Shape,
};
use crate::ops::TargetSelector;

/// How long the cluster must keep the same leader to count as recovered.
const STABLE_LEADER_PERIOD: Duration = Duration::from_secs(1);

/// Limits the plan size. No practical run needs more faults.
const MAX_FAULTS: u128 = 100_000;

/// The failures that a storm can choose from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub(crate) enum StormKind {
    /// Drop all packets to and from a member.
    DeadHost,
    /// Refuse connections to a member's ports.
    DeadProcess,
    /// Accept connections to a member's ports, but never respond.
    HungProcess,
    /// Kill a member while dropping its RST, FIN and ICMP errors, then restart it.
    Hush,
    /// Reject packets to a member with "host unreachable".
    Unreachable,
    /// Reset a member's existing connections on their next packet.
    Rebooted,
    /// Drop 30% of a member's packets.
    Lossy,
    /// Delay a member's packets by 200 ms in each direction.
    Slow,
    /// Split the members into two isolated groups.
    Partition,
    /// Kill a member, then restart it.
    Kill,
    /// Pause a member, then resume it.
    Pause,
}

/// A sequence of random faults followed by a quiet period.
pub(crate) struct Storm {
    /// A shell command that runs in the background throughout the storm.
    pub(crate) command: Option<String>,
    /// The node on which the command runs. Defaults to playdead's own namespace.
    pub(crate) node: Option<String>,
    /// If empty, the default depends on the nodes.
    pub(crate) kinds: Vec<StormKind>,
    /// Interval between the starts of consecutive faults.
    pub(crate) every: Duration,
    /// How long to inject faults, unless the command exits first.
    pub(crate) lasts: Duration,
    /// Time for the cluster to recover and for the command to check its results.
    pub(crate) quiet_end: Duration,
}

impl Storm {
    /// The description of the storm. Its steps come from [`plan`](Self::plan).
    pub(super) fn scenario(&self) -> Scenario {
        let suffix = self.command.as_ref().map_or_default(|command| format!(" while `{command}` ran"));
        let about = format!("A random fault every {}{suffix}.", seconds(self.every));
        Scenario { about, ..Scenario::default() }
    }

    /// The same seed, members and kinds give the same faults at the same times. Fails if there are too few members.
    /// In a partition, the `supporting` nodes are on the larger side.
    pub(super) fn plan(
        &self,
        members: &[&Node],
        supporting: &[String],
        default_kinds: &[StormKind],
        seed: u64,
    ) -> Result<Plan, String> {
        if self.lasts <= self.every {
            return Err("--for must be longer than --every".into());
        }
        let faults = self.lasts.as_nanos() / self.every.as_nanos().max(1);
        if faults > MAX_FAULTS {
            return Err(format!("the storm would exceed {MAX_FAULTS} faults; increase --every or reduce --for"));
        }
        if members.len() == 1 && self.kinds.contains(&StormKind::Partition) {
            return Err(format!(
                "cannot partition a single member ({}); remove partition from --kinds",
                members[0].name
            ));
        }
        let kinds = if self.kinds.is_empty() { default_kinds } else { &self.kinds };
        // A partition lists every member.
        let partitions = kinds.iter().filter(|kind| **kind == StormKind::Partition).count();
        let partition_bytes: usize = members.iter().map(|member| size_of::<String>() + member.name.len()).sum();
        if faults * (partitions * partition_bytes / kinds.len()) as u128 > MAX_PLAN_BYTES as u128 {
            let limit = MAX_PLAN_BYTES >> 20;
            return Err(format!("the storm's plan would exceed {limit} MiB; increase --every or reduce --for"));
        }
        let mut rng = Rng::with_seed(seed);
        let step = |key, action| Step { at: None, name: None, lasts: None, while_running: false, key, action };
        let run = |command: &str| Run::new(command.to_owned());
        let mut steps = Vec::new();
        if let Some(command) = &self.command {
            let run =
                Run { node: self.node.clone(), background: true, is_shown: true, ..run(&format!("exec {command}")) };
            steps.push(step("run", Action::Run(run)));
        }
        for at in (1..).map(|round| self.every * round).take_while(|at| *at < self.lasts) {
            let (key, action) = random_action(kinds, members, supporting, &mut rng)?;
            // Leave the rest of the interval for recovery.
            let lasts = Some(self.every.mul_f64(0.25 + rng.f64() / 2.0));
            steps.push(Step { at: Some(at), lasts, while_running: true, ..step(key, action) });
        }
        let closing_step = |at, name: &str, key, action| {
            let at = Some(at);
            let name = Some(name.to_owned());
            self.command.as_ref().map(|_| Step { at, name, while_running: true, ..step(key, action) })
        };
        let mark_quiet = Action::Run(run(": >\"$PLAYDEAD_WORK/quiet\""));
        steps.extend(closing_step(self.lasts, "no more faults", "run", mark_quiet));
        if !self.quiet_end.is_zero() {
            let test = if members.iter().any(|member| member.is_optional()) {
                Test::Running(members.iter().map(|member| member.name.clone()).collect())
            } else {
                Test::Recovered(STABLE_LEADER_PERIOD)
            };
            steps.push(step("wait", Action::Wait(Condition { test, within: Some(self.quiet_end), stays: None })));
        }
        let no_op = Action::Sleep(Sleep { least: Duration::ZERO, most: Duration::ZERO });
        steps.extend(closing_step(self.lasts + self.quiet_end, "end of the storm", "sleep", no_op));
        let planned = |(index, step): (usize, Step)| PlannedStep {
            id: (index + 1).to_string(),
            line: 0,
            earliest: step.at.unwrap_or(if index == 0 { Duration::ZERO } else { self.lasts }),
            step,
        };
        Ok(Plan { seed, steps: steps.into_iter().enumerate().map(planned).collect(), notes: Vec::new() })
    }
}

fn random_action(
    kinds: &[StormKind],
    members: &[&Node],
    supporting: &[String],
    rng: &mut Rng,
) -> Result<(&'static str, Action), String> {
    let mut members = members.to_vec();
    rng.shuffle(&mut members);
    let victim = members[0];
    let kind = kinds[rng.usize(..kinds.len())];
    // The sides are drawn for every kind, so that later choices do not depend on this one.
    let sides: [_; 2] = members.split_at(1.max(rng.usize(..members.len()))).into();
    let inject = |key, injection| (key, Action::Inject(Inject::Request(Box::new(injection))));
    let fault = |kind: Kind| fault_on(victim, kind).map(|step| inject("fault", StepRequest::Fault(step)));
    let act = |verb: Verb| Ok((verb.name(), Action::Do(verb, Names(vec![victim.name.clone()]))));
    match kind {
        StormKind::DeadHost => fault(Kind::DeadHost),
        StormKind::DeadProcess => fault(Kind::DeadProcess(OpenConnections::Fin)),
        StormKind::HungProcess => fault(Kind::HungProcess(None)),
        StormKind::Hush => fault(Kind::Hush),
        StormKind::Unreachable => fault(Kind::Unreachable(Code::Host)),
        StormKind::Rebooted => fault(Kind::Rebooted),
        StormKind::Lossy => fault(Kind::Lossy(Loss { per_myriad: 3000, scope: LossScope::Packet })),
        StormKind::Slow => fault(Kind::Slow(Shape::with_delay(Duration::from_millis(200)))),
        StormKind::Partition => {
            let mut groups: [Vec<_>; 2] = sides.map(|side| side.iter().map(|member| member.name.clone()).collect());
            groups[usize::from(sides[1].len() >= sides[0].len())].extend_from_slice(supporting);
            let request = PartitionRequest::of_groups(groups.into());
            Ok(inject("partition", StepRequest::Partition(PartitionStep { request, require_hits: None })))
        }
        StormKind::Kill => act(Verb::Kill),
        StormKind::Pause => act(Verb::Pause),
    }
}

/// A fault in the victim's own namespace, where all other nodes see it.
fn fault_on(victim: &Node, kind: Kind) -> Result<FaultStep, String> {
    let name = &victim.name;
    let host = PeerSpec::named(name, None);
    let at_port = |port: u16| PeerSpec::named(name, Some(Ports::single(port)));
    // Ports that the user did not set are looked up when the fault is injected.
    let names_ports = kind.needs_port() && (!victim.has_detectable_ports() || victim.ports().is_empty());
    let peers = if names_ports { victim.ports().into_iter().map(at_port).collect() } else { vec![host] };
    if peers.is_empty() {
        return Err(format!("{} needs a port; set client-port on node {name}", kind.verb()));
    }
    Ok(FaultStep {
        request: FaultRequest { lifetime: Lifetime::Held, ..FaultRequest::new(kind, peers) },
        flap: None,
        then: if kind == Kind::Hush { Some(Then::Kill(name.clone())) } else { None },
        selectors: vec![TargetSelector::Node(name.clone())],
        seed: 0,
        require_hits: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::file::describe::describe;

    fn plan(seed: u64) -> Vec<String> {
        let storm = Storm {
            command: Some("./test".into()),
            node: None,
            kinds: vec![StormKind::DeadHost, StormKind::Partition, StormKind::Kill],
            every: Duration::from_secs(2),
            lasts: Duration::from_secs(60),
            quiet_end: Duration::from_secs(30),
        };
        let members = ["a", "b", "c"].map(|name| Node::new(name.into(), None, None));
        storm
            .plan(&members.each_ref(), &[], &[], seed)
            .unwrap()
            .steps
            .iter()
            .map(|planned| describe(&planned.step))
            .collect()
    }

    #[test]
    fn plan_is_deterministic_and_uses_all_requested_kinds() {
        let steps = plan(7);
        assert_eq!(steps, plan(7));
        assert_ne!(steps, plan(8));
        assert_eq!(steps.len(), 1 + 29 + 3);
        for kind in ["dead-host ", "partition ", "kill "] {
            assert!(steps.iter().any(|step| step.starts_with(kind)), "{kind}: {steps:#?}");
        }
    }
}
