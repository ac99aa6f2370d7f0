//! The rounds of `--etcd`. A new round is a row of [`PLANS`]. A new step also needs its arm in `round/etcd/steps.rs`.

use serde::{Deserialize, Serialize};

use self::Demand::{Failover, Recovery, ShortGaps};
use self::Step::{AwaitQuorum, Fault, Flap, Heal, Isolate, MoveLeader, Node, Unplug};
use self::Victims::{All, InUse, Leader};
use super::DrillKind::{self, DeadHost, DeadProcess, HungProcess};
use crate::cleanup::verb::Verb::{self, Kill, Pause, Resume, Start};

/// Of adjacent rows with one name, the first applies unless it needs a private lab that the drill does not have.
#[rustfmt::skip]
static PLANS: &[Plan] = &[
    row("dead-process", InUse,  &[Fault(DeadProcess)],      &[Heal],                     Failover,  "the member in use refuses the service"),
    // Our rules would let the member execute the service's lease renewals.
    row("hung-process", InUse,  &[MoveLeader, Node(Pause)], &[Node(Resume)],             Failover,  "the member in use never replies"),
    row("hung-process", InUse,  &[Fault(HungProcess)],      &[Heal],                     Failover,  "the member in use never replies"),
    row("dead-host",    InUse,  &[Fault(DeadHost)],         &[Heal],                     Failover,  "the member in use is unreachable"),
    row("no-quorum",    InUse,  &[Isolate],                 &[Heal],                     Failover,  "the member in use answers, but has no quorum"),
    row("election",     Leader, &[Unplug],                  &[Heal],                     Failover,  "the leader's host is dead for everyone"),
    row("flap-process", InUse,  &[Flap(DeadProcess)],       &[Heal],                     ShortGaps, "dead-process for 2s of every 4s"),
    row("flap-host",    InUse,  &[Flap(DeadHost)],          &[Heal],                     ShortGaps, "dead-host for 2s of every 4s"),
    row("all-refused",  All,    &[Fault(DeadProcess)],      &[Heal],                     Recovery,  "every member refuses the service"),
    row("all-silent",   All,    &[Fault(DeadHost)],         &[Heal],                     Recovery,  "every member is unreachable"),
    row("all-restart",  All,    &[Node(Kill)],              &[Node(Start), AwaitQuorum], Recovery,  "every member is really killed and started"),
];

/// With fewer members, the others lose their quorum when one fails.
const FAULT_TOLERANT_SIZE: usize = 3;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) name: &'static str,
    pub(crate) victims: Victims,
    /// The last step is the failure, and the only one in the round that may commit rules. The others prepare it.
    pub(in crate::drill) begin: &'static [Step],
    /// The recovery counts from the last step.
    pub(in crate::drill) end: &'static [Step],
    pub(in crate::drill) demand: Demand,
    pub(crate) help: &'static str,
}

/// The members that fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Victims {
    /// Each member that the service uses, in turn.
    InUse,
    Leader,
    All,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::drill) enum Step {
    /// This kind of fault, which only the service sees.
    Fault(DrillKind),
    /// The same, for a part of each cycle.
    Flap(DrillKind),
    /// A partition between the victim and the other members.
    Isolate,
    /// A dead host on the victim itself.
    Unplug,
    /// Removes the rules of the steps above.
    Heal,
    /// A real action on the victims.
    Node(Verb),
    /// Makes sure that the failure causes no election, which would renew every lease.
    MoveLeader,
    AwaitQuorum,
}

/// What a failure does to its victims. The rules' hits confirm the first two, and the health checks the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::drill) enum Effect {
    /// Only the service loses them.
    Blocked,
    Flapping,
    /// They answer, but have no quorum.
    Isolated,
    /// The other members elect a new leader.
    Deposed,
    Down,
}

/// What the service must do. It must always stay up, and work after the heal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::drill) enum Demand {
    /// Work without the victims within the limit.
    Failover,
    /// Have no gap above the limit.
    ShortGaps,
    /// Nothing until the heal.
    Recovery,
}

/// What a step needs of the cluster.
pub(in crate::drill) enum Need {
    Nothing,
    /// Access to the members, of which there must be this many.
    Access(usize),
    /// Access, and a way to apply the verb.
    Verb(Verb),
    PrivateLab,
}

const fn row(
    name: &'static str,
    victims: Victims,
    begin: &'static [Step],
    end: &'static [Step],
    demand: Demand,
    help: &'static str,
) -> Plan {
    Plan { name, victims, begin, end, demand, help }
}

impl Plan {
    /// Every round, in the default order.
    pub(crate) fn all(has_private_lab: bool) -> Vec<&'static Self> {
        let mut plans = Vec::from_iter(PLANS);
        plans.retain(|plan| has_private_lab || !plan.needs().any(|need| matches!(need, Need::PrivateLab)));
        plans.dedup_by_key(|plan| plan.name);
        plans
    }

    pub(in crate::drill) fn needs(&self) -> impl Iterator<Item = Need> {
        self.begin.iter().chain(self.end).map(|step| step.need())
    }

    pub(in crate::drill) fn effect(&self) -> Effect {
        self.begin.last().and_then(|step| step.effect()).expect("the last step that begins a round is a failure")
    }

    /// The kind of fault that the round injects beside the service.
    pub(crate) fn fault_kind(&self) -> Option<DrillKind> {
        if let Some(Fault(kind) | Flap(kind)) = self.begin.last() { Some(*kind) } else { None }
    }

    /// Whether the service loses a cluster that lives on without it.
    pub(crate) fn leaves_service_alone(&self) -> bool {
        self.victims == All && !self.effect().is_real()
    }
}

impl Step {
    fn need(self) -> Need {
        match self {
            Fault(_) | Flap(_) | Heal | AwaitQuorum => Need::Nothing,
            Isolate | Unplug => Need::Access(FAULT_TOLERANT_SIZE),
            Node(verb) => Need::Verb(verb),
            MoveLeader => Need::PrivateLab,
        }
    }

    fn effect(self) -> Option<Effect> {
        match self {
            Fault(_) => Some(Effect::Blocked),
            Flap(_) => Some(Effect::Flapping),
            Isolate => Some(Effect::Isolated),
            Unplug => Some(Effect::Deposed),
            Node(verb) if verb.is_failure() => Some(Effect::Down),
            Node(_) | Heal | MoveLeader | AwaitQuorum => None,
        }
    }
}

impl Effect {
    /// Whether the victims fail for everyone.
    pub(in crate::drill) fn is_real(self) -> bool {
        !matches!(self, Self::Blocked | Self::Flapping)
    }

    pub(in crate::drill) fn still_answers(self) -> bool {
        matches!(self, Self::Isolated | Self::Flapping)
    }
}
