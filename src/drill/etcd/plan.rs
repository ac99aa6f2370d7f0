//! The rounds of `--etcd`. A new round is a row of a table. A new step also needs its arm in `round/steps.rs`.

use serde::{Deserialize, Serialize};

use self::Demand::{Failover, Recovery, ShortGaps};
use self::Failure::{Fault, Flap, Isolate, Node, Roll, StartUnder, Unplug};
use self::Step::{
    Apply, AwaitQuorum, Compact, EndLeases, FlushLogins, Heal, MakeLeader, MoveLeader, Restore, Snapshot,
};
use self::Victims::{All, Busiest, FirstContact, InUse, Leader, Majority, UnusedThenBusiest};
use crate::cleanup::verb::Verb::{self, Kill, Pause, Resume, Start};
use crate::fault::{Kind, OpenConnections};

pub(super) const REFUSED: Kind = Kind::DeadProcess(OpenConnections::Fin);
const HUNG: Kind = Kind::HungProcess(None);
const SILENT: Kind = Kind::DeadHost;

/// The default on every cluster. Of adjacent rows with one name, the first applies unless it needs a private cluster
/// that the drill does not have.
#[rustfmt::skip]
static EVERYWHERE: &[Plan] = &[
    row("dead-process", InUse,             &[],            Fault(REFUSED), &[Heal],                      Failover,  "the member in use refuses the service"),
    // Our rules would let the member execute the service's lease renewals.
    row("hung-process", InUse,             &[MoveLeader],  Node(Pause),    &[Apply(Resume)],             Failover,  "the member in use never replies"),
    row("hung-process", InUse,             &[],            Fault(HUNG),    &[Heal],                      Failover,  "the member in use never replies"),
    row("dead-host",    InUse,             &[],            Fault(SILENT),  &[Heal],                      Failover,  "the member in use is unreachable"),
    row("no-quorum",    InUse,             &[],            Isolate,        &[Heal],                      Failover,  "the member in use answers, but has no quorum"),
    // Unlike dead-host and start-member-down, where only the service loses the member, this includes the member's
    // return, when it answers clients before it has a quorum.
    // With the leader that etcd happens to have, a service that cannot fail over would pass two runs of three.
    row("election",     UnusedThenBusiest, &[MakeLeader],  Unplug,         &[Heal],                      Failover,  "the leader's host is dead for everyone"),
    row("election",     Leader,            &[],            Unplug,         &[Heal],                      Failover,  "the leader's host is dead for everyone"),
    row("flap-process", Busiest,           &[],            Flap(REFUSED),  &[Heal],                      ShortGaps, "dead-process for 2s of every 4s"),
    row("flap-host",    Busiest,           &[],            Flap(SILENT),   &[Heal],                      ShortGaps, "dead-host for 2s of every 4s"),
    row("all-refused",  All,               &[],            Fault(REFUSED), &[Heal],                      Recovery,  "every member refuses the service"),
    row("all-silent",   All,               &[],            Fault(SILENT),  &[Heal],                      Recovery,  "every member is unreachable"),
    row("all-restart",  All,               &[FlushLogins], Node(Kill),     &[Apply(Start), AwaitQuorum], Recovery,  "every member is really killed and started"),
];

/// These join the default in the private cluster.
#[rustfmt::skip]
static IN_LAB: &[Plan] = &[
    row("rolling-restart",   All,          &[], Roll,                &[Heal],                      ShortGaps, "each member in turn is stopped and started"),
    row("majority-down",     Majority,     &[], Node(Kill),          &[Apply(Start), AwaitQuorum], Recovery,  "a majority is killed; the member in use has no leader"),
    row("long-outage",       All,          &[], Fault(REFUSED),      &[EndLeases, Compact, Heal],  Recovery,  "all-refused, while etcd compacts and leases end"),
    row("start-member-down", FirstContact, &[], StartUnder(SILENT),  &[Heal],                      Failover,  "the service starts while its first member is unreachable"),
    row("start-alone",       All,          &[], StartUnder(REFUSED), &[Heal],                      Recovery,  "the service starts while every member refuses it"),
];

/// Even etcd's own Go client fails this.
#[rustfmt::skip]
static ONLY_BY_NAME: &[Plan] = &[
    row("restore", All, &[Snapshot], Node(Kill), &[Restore, Apply(Start), AwaitQuorum], Recovery, "the cluster is restored from an older snapshot"),
];

/// Joins the rounds when jobs share them, and cannot be named. `round/series.rs` runs it instead of these steps, which
/// only say what it needs of the cluster.
pub(crate) static IN_A_ROW: Plan =
    row("in-a-row", All, &[], Roll, &[Heal], Recovery, "one run of the service gets each failure briefly");

/// With fewer members, the others lose their quorum when one fails.
const FAULT_TOLERANT_SIZE: usize = 3;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) name: &'static str,
    pub(crate) victims: Victims,
    pub(super) preparations: &'static [Step],
    pub(super) failure: Failure,
    /// The recovery counts from the last step.
    pub(crate) end: &'static [Step],
    pub(crate) demand: Demand,
    pub(crate) help: &'static str,
}

/// The members that fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Victims {
    /// Each member that the service uses, in turn.
    InUse,
    /// The member with the service's watch, or else with most of its traffic.
    Busiest,
    /// A member that the service does not use, if there is one, and then the busiest member.
    UnusedThenBusiest,
    /// Just enough of the other members to leave the busiest member without a quorum.
    Majority,
    /// The member that the service contacts first when it starts.
    FirstContact,
    Leader,
    All,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// This kind of fault, which only the service sees.
    Fault(Kind),
    /// The same, for a part of each cycle.
    Flap(Kind),
    /// The same, while the service is started again.
    StartUnder(Kind),
    /// A partition between the victim and the other members.
    Isolate,
    /// A dead host on the victim itself.
    Unplug,
    /// A real action on the victims.
    Node(Verb),
    /// Stops and starts one victim after the other.
    Roll,
}

/// What prepares a failure, or ends it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Removes the failure's rules.
    Heal,
    /// A real action on the victims.
    Apply(Verb),
    /// Makes sure that the failure causes no election, which would renew every lease.
    MoveLeader,
    /// Makes sure that the failure causes an election.
    MakeLeader,
    /// With `--etcd-auth`, makes sure that a restart loses the tokens.
    FlushLogins,
    AwaitQuorum,
    /// Revokes the leases that are short enough to wait for their replacement.
    EndLeases,
    /// Discards the events that the service has missed.
    Compact,
    /// Saves a snapshot, and lets the service see much later revisions and a later Raft term.
    Snapshot,
    /// Replaces the data of the members, which must be down, by that snapshot.
    Restore,
}

/// What a failure does to its victims. The rules' hits confirm the first two, and the health checks the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Effect {
    /// Only the service loses them.
    Blocked,
    Flapping,
    /// They answer, but have no quorum.
    Isolated,
    /// The other members elect a new leader.
    Deposed,
    Down,
    /// They are down, and the other members answer without a quorum.
    MajorityDown,
    /// One at a time is down.
    Rolling,
}

/// What the service must cope with besides the loss of members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Complication {
    Start,
    Compaction,
    Restore,
}

/// What the service must do. It must always stay up, and work after the heal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Demand {
    /// Work without the victims within the limit.
    Failover,
    /// Have no gap above the limit.
    ShortGaps,
    /// Nothing until the heal.
    Recovery,
}

/// What a step needs of the cluster.
#[derive(PartialEq, Eq)]
pub(crate) enum Need {
    /// Access to the members.
    Access,
    /// A way to apply the verb.
    Verb(Verb),
    PrivateLab,
}

const fn row(
    name: &'static str,
    victims: Victims,
    preparations: &'static [Step],
    failure: Failure,
    end: &'static [Step],
    demand: Demand,
    help: &'static str,
) -> Plan {
    Plan { name, victims, preparations, failure, end, demand, help }
}

impl Plan {
    /// The rounds without `--kinds`, in their order.
    pub(crate) fn defaults(has_private_lab: bool) -> Vec<&'static Self> {
        let mut plans = Vec::from_iter(EVERYWHERE);
        if has_private_lab {
            plans.extend(IN_LAB);
        } else {
            plans.retain(|plan| !plan.needs().any(|need| need == Need::PrivateLab));
        }
        plans.dedup_by_key(|plan| plan.name);
        plans
    }

    /// The rounds that `--kinds` can name.
    pub(crate) fn all(has_private_lab: bool) -> Vec<&'static Self> {
        let mut plans = Self::defaults(has_private_lab);
        if !has_private_lab {
            plans.extend(IN_LAB);
        }
        plans.extend(ONLY_BY_NAME);
        plans
    }

    pub(super) fn needs(&self) -> impl Iterator<Item = Need> {
        let of_steps = |steps: &'static [Step]| steps.iter().copied().flat_map(Step::needs);
        of_steps(self.preparations).chain(self.failure.needs()).chain(of_steps(self.end))
    }

    /// The number of members without which the round makes no sense.
    pub(crate) fn min_members(&self) -> usize {
        if matches!(self.effect(), Effect::Isolated | Effect::Deposed | Effect::Rolling) {
            FAULT_TOLERANT_SIZE
        } else if self.demand == Failover || self.victims == Majority {
            2
        } else {
            1
        }
    }

    pub(crate) fn effect(&self) -> Effect {
        match self.failure {
            Fault(_) | StartUnder(_) => Effect::Blocked,
            Flap(_) => Effect::Flapping,
            Isolate => Effect::Isolated,
            Unplug => Effect::Deposed,
            Roll => Effect::Rolling,
            Node(_) if self.victims == Majority => Effect::MajorityDown,
            Node(_) => Effect::Down,
        }
    }

    pub(crate) fn complication(&self) -> Option<Complication> {
        match self.failure {
            StartUnder(_) => Some(Complication::Start),
            _ if self.end.contains(&Compact) => Some(Complication::Compaction),
            _ if self.end.contains(&Restore) => Some(Complication::Restore),
            _ => None,
        }
    }

    /// Whether the round goes on after a turn that has passed.
    pub(crate) fn needs_every_turn(&self) -> bool {
        matches!(self.victims, InUse | UnusedThenBusiest)
    }

    /// The usual number of turns for a service that uses this many members of three.
    pub(crate) fn turns(&self, members_in_use: usize) -> usize {
        match self.victims {
            InUse => members_in_use.max(1),
            UnusedThenBusiest if members_in_use < FAULT_TOLERANT_SIZE => 2,
            _ => 1,
        }
    }

    /// Whether a working service has no etcd for the whole failure.
    pub(crate) fn is_outage(&self) -> bool {
        self.demand == Recovery && !self.starts_service() && !self.is_series()
    }

    pub(crate) fn is_series(&self) -> bool {
        self.name == IN_A_ROW.name
    }

    /// Such rounds come last, because a service may not work a second time.
    pub(crate) fn starts_service(&self) -> bool {
        self.complication() == Some(Complication::Start)
    }

    /// The kind of fault that the round injects beside the service.
    pub(crate) fn fault_kind(&self) -> Option<Kind> {
        if let Fault(kind) | Flap(kind) | StartUnder(kind) = self.failure { Some(kind) } else { None }
    }

    /// Each kind that these rounds need, once. A dead host always defines which traffic drill observes.
    pub(super) fn fault_kinds(plans: &[&Self]) -> impl Iterator<Item = Kind> {
        let is_needed = |kind: &Kind| *kind == SILENT || plans.iter().any(|plan| plan.fault_kind() == Some(*kind));
        [SILENT, REFUSED, HUNG].into_iter().filter(is_needed)
    }

    /// Whether a working service loses a cluster that lives on without it.
    pub(crate) fn leaves_service_alone(&self) -> bool {
        self.victims == All && !self.effect().is_real() && !self.starts_service()
    }
}

impl Failure {
    fn needs(self) -> Vec<Need> {
        match self {
            Fault(_) | Flap(_) | StartUnder(_) => Vec::new(),
            Isolate | Unplug => vec![Need::Access],
            Node(verb) => vec![Need::Access, Need::Verb(verb)],
            Roll => vec![Need::Access, Need::Verb(Verb::Stop), Need::Verb(Start)],
        }
    }
}

impl Step {
    fn needs(self) -> Vec<Need> {
        match self {
            Heal | FlushLogins | AwaitQuorum => Vec::new(),
            Apply(verb) => Node(verb).needs(),
            MoveLeader | MakeLeader | EndLeases | Compact | Snapshot | Restore => vec![Need::PrivateLab],
        }
    }
}

impl Effect {
    /// Whether the victims fail for everyone.
    pub(crate) fn is_real(self) -> bool {
        !matches!(self, Self::Blocked | Self::Flapping)
    }

    pub(crate) fn still_answers(self) -> bool {
        matches!(self, Self::Isolated | Self::MajorityDown) || self.is_intermittent()
    }

    /// Whether the victims can serve the service for a part of the failure.
    pub(crate) fn is_intermittent(self) -> bool {
        matches!(self, Self::Flapping | Self::Rolling)
    }
}
