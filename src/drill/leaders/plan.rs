//! The rounds of `--leads`. A new round is a row of the table. A new step also needs its arm in `round/steps.rs`.

use derive_more::Display;
use serde::{Deserialize, Deserializer, de};
use serde_with::SerializeDisplay;

use self::Demand::{NoTakeover, Takeover, TakeoverAfterKill};
use self::Step::{
    AwaitTakeover, Blip, CutOff, CutOffFromAll, CutOffWithMember, Freeze, Heal, KillEtcd, Outlast, RequireMemberUse,
    StartEtcd, Thaw, Watch,
};
use self::Victims::{Both, Leader, Standby};

#[rustfmt::skip]
static PLANS: &[PairPlan] = &[
    row("leader-cut-off",   Leader,  &[CutOffFromAll, AwaitTakeover, Heal],                      Takeover,          "the leader silently loses etcd and the other copy"),
    row("leader-no-quorum", Leader,  &[CutOffWithMember, AwaitTakeover, RequireMemberUse, Heal], Takeover,          "the leader can reach only one member, which has no quorum"),
    row("leader-frozen",    Leader,  &[Freeze, AwaitTakeover, Thaw],                             Takeover,          "the leader is frozen until the standby has taken over"),
    row("standby-cut-off",  Standby, &[CutOff, Outlast(1), Heal],                                TakeoverAfterKill, "the standby loses etcd for longer than its lease"),
    row("both-alone",       Both,    &[KillEtcd, Outlast(2), StartEtcd],                         TakeoverAfterKill, "etcd is really down for two TTLs and 5s"),
    row("leader-blips",     Leader,  &[Blip, Watch(2), Heal],                                    NoTakeover,        "every member refuses the leader for 0.2s of every 2.8s"),
];

/// A recording has only its name.
#[derive(Debug, Display, SerializeDisplay)]
#[display("{name}")]
pub(crate) struct PairPlan {
    pub(crate) name: &'static str,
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
    /// The victim silently loses etcd.
    CutOff,
    /// It loses the other copy too.
    CutOffFromAll,
    /// It keeps one member that it uses, and both lose all others.
    CutOffWithMember,
    /// etcd refuses it briefly, again and again.
    Blip,
    /// Removes the rules of the steps above.
    Heal,
    Freeze,
    Thaw,
    KillEtcd,
    StartEtcd,
    AwaitTakeover,
    /// Watches for a while, and requires that the victim has used the member that it has kept.
    RequireMemberUse,
    /// Watches for this many TTLs.
    Watch(u32),
    /// Watches for a little longer than that.
    Outlast(u32),
}

/// What the pair must do. It must never have two leaders, nor lack one for too long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    /// The standby takes over under the failure, and again when drill then kills the leader.
    Takeover,
    /// Only the latter.
    TakeoverAfterKill,
    /// The failure is too short to cost a lease. drill kills no copy.
    NoTakeover,
}

const fn row(
    name: &'static str,
    victims: Victims,
    steps: &'static [Step],
    demand: Demand,
    help: &'static str,
) -> PairPlan {
    PairPlan { name, victims, steps, demand, help }
}

impl PairPlan {
    pub(crate) fn all() -> impl Iterator<Item = &'static Self> {
        PLANS.iter()
    }

    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        Self::all().find(|plan| plan.name.eq_ignore_ascii_case(name))
    }

    pub(super) fn freezes(&self) -> bool {
        self.steps.contains(&Freeze)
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
