//! The rounds of `--leads`. A new round is a row of the table. A new step also needs its arm in `round/steps.rs`.

use derive_more::Display;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_with::SerializeDisplay;

use self::Coordinator::{Etcd, Server};
use self::Demand::{NoTakeover, Takeover, TakeoverAfterKill};
use self::Step::{
    AddCopy, AwaitTakeover, Blip, CutOff, CutOffFromAll, CutOffWithMember, Forget, Freeze, Heal, Kill, KillCoordinator,
    Outlast, RequireMemberUse, Start, StartCoordinator, Thaw,
};
use self::Victims::{Both, Leader, Standby};

const ANY: &[Coordinator] = &[Etcd, Server];

#[rustfmt::skip]
static PLANS: &[PairPlan] = &[
    row("leader-cut-off",   ANY,       Leader,  &[CutOffFromAll, AwaitTakeover, Heal],                                    Takeover,          "the leader silently loses the server and the other copy"),
    row("leader-no-quorum", &[Etcd],   Leader,  &[CutOffWithMember, AwaitTakeover, RequireMemberUse, Heal],               Takeover,          "the leader reaches only a member without a quorum (--etcd only)"),
    row("leader-frozen",    ANY,       Leader,  &[Freeze, AwaitTakeover, Thaw],                                           Takeover,          "the leader is frozen until the standby has taken over"),
    row("standby-cut-off",  ANY,       Standby, &[CutOff, Outlast(1), Heal],                                              TakeoverAfterKill, "the standby loses the server for longer than the TTL"),
    row("both-alone",       ANY,       Both,    &[KillCoordinator, Outlast(2), StartCoordinator],                         TakeoverAfterKill, "the server is really down for two TTLs and 5s"),
    row("leader-blips",     ANY,       Leader,  &[Blip],                                                                  NoTakeover,        "the server refuses the leader for 0.2s of every 2.8s"),
    row("server-restart",   &[Server], Both,    &[KillCoordinator, StartCoordinator],                                     TakeoverAfterKill, "the server is killed and restarted at once (--server only)"),
    row("cut-and-restart",  &[Server], Leader,  &[CutOffFromAll, KillCoordinator, StartCoordinator, AwaitTakeover, Heal], Takeover,          "server-restart while the leader is cut off (--server only)"),
    row("both-forgotten",   ANY,       Both,    &[Forget],                                                                TakeoverAfterKill, "both copies' open connections go silent, but new ones work"),
    row("leader-restarts",  ANY,       Leader,  &[Kill, Start],                                                           TakeoverAfterKill, "the leader is killed and restarted at once"),
    row("three-copies",     ANY,       Standby, &[AddCopy, Kill, Outlast(1), Start],                                      TakeoverAfterKill, "copy3 starts, and the first standby is killed"),
];

/// What holds the leader's lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Display, Serialize, Deserialize)]
pub(crate) enum Coordinator {
    #[default]
    #[display("etcd")]
    Etcd,
    #[display("the server")]
    Server,
}

/// A recording has only its name.
#[derive(Debug, Display, SerializeDisplay)]
#[display("{name}")]
pub(crate) struct PairPlan {
    pub(crate) name: &'static str,
    coordinators: &'static [Coordinator],
    pub(super) victims: Victims,
    pub(super) steps: &'static [Step],
    pub(super) demand: Demand,
    pub(crate) help: &'static str,
}

/// The copies that the failure affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Victims {
    Leader,
    Standby,
    Both,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// The victim silently loses the coordinator.
    CutOff,
    /// It loses the other copy too.
    CutOffFromAll,
    /// It keeps one member that it uses, and both lose all others.
    CutOffWithMember,
    /// The coordinator refuses it briefly, again and again for two TTLs.
    Blip,
    /// Removes the rules of the steps above.
    Heal,
    /// The open connections of both copies go silent until the round ends. New ones work.
    Forget,
    Freeze,
    Thaw,
    Kill,
    Start,
    /// Starts a third copy, and waits until it is ready.
    AddCopy,
    KillCoordinator,
    StartCoordinator,
    AwaitTakeover,
    /// Watches for a while, and requires that the victim has used the member that it has kept.
    RequireMemberUse,
    /// Watches for a little longer than this many TTLs.
    Outlast(u32),
}

/// What the pair must do. It must never have two leaders, nor lack one for too long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    /// The standby takes over under the failure, and again when drill then kills the leader.
    Takeover,
    /// Only the latter.
    TakeoverAfterKill,
    /// The failure is too short to cost a lease, and drill kills no copy. Another server than etcd may tie the lock to
    /// a connection, so there a takeover is allowed.
    NoTakeover,
}

const fn row(
    name: &'static str,
    coordinators: &'static [Coordinator],
    victims: Victims,
    steps: &'static [Step],
    demand: Demand,
    help: &'static str,
) -> PairPlan {
    PairPlan { name, coordinators, victims, steps, demand, help }
}

impl PairPlan {
    pub(crate) fn all() -> impl Iterator<Item = &'static Self> {
        PLANS.iter()
    }

    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        Self::all().find(|plan| plan.name.eq_ignore_ascii_case(name))
    }

    pub(crate) fn applies_to(&self, coordinator: Coordinator) -> bool {
        self.coordinators.contains(&coordinator)
    }

    /// The default rounds, in their order.
    pub(crate) fn all_for(coordinator: Coordinator) -> impl Iterator<Item = &'static Self> {
        Self::all().filter(move |plan| plan.applies_to(coordinator))
    }

    pub(super) fn copies(&self) -> u8 {
        if self.has(AddCopy) { 3 } else { 2 }
    }

    /// Roughly how long its steps take.
    pub(super) fn length_in_ttls(&self) -> u32 {
        let length = |step: &Step| match step {
            CutOffWithMember | RequireMemberUse => 2,
            Outlast(ttls) => ttls + 1,
            AwaitTakeover | Forget | AddCopy => 1,
            _ => 0,
        };
        self.steps.iter().map(length).sum()
    }

    pub(super) fn has(&self, step: Step) -> bool {
        self.steps.contains(&step)
    }

    pub(super) fn restarts_server_at_once(&self) -> bool {
        self.steps.array_windows().any(|pair| *pair == [KillCoordinator, StartCoordinator])
    }

    pub(super) fn freezes(&self) -> bool {
        self.has(Freeze)
    }
}

impl Default for &'static PairPlan {
    fn default() -> Self {
        &PLANS[0]
    }
}

impl<'de> Deserialize<'de> for &'static PairPlan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        PairPlan::named(&String::deserialize(deserializer)?).ok_or_else(|| de::Error::custom("unknown round"))
    }
}
