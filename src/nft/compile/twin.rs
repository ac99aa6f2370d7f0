//! The rules of a twin, which must count its packets without hiding them from the identical faults.
//!
//! Netfilter runs the newer of two hooks of equal priority first, and a drop is final. So a twin has each chain twice:
//! a copy that only counts runs before the fault without a suffix, and one that only acts runs after it.

use super::first_packet::is_tagged;
use super::statements::{accept, goto, jump};
use super::tags;
use super::{Chain, Failure, Fault, Hook, LossScope, Rule, Set, Stmt, Table, Update, Verdict, rule};

/// Does nothing unless the fault is a twin.
pub(super) fn adapt(tables: &mut [Table], fault: &Fault) {
    if fault.name.is_twin(fault.kind) && hides_packets(fault.kind) {
        for table in tables {
            split(table);
        }
    }
}

/// Whether the fault takes every packet that an identical one would count.
fn hides_packets(kind: Failure) -> bool {
    match kind {
        // A copy of a random rule would count other packets than those that are dropped.
        Failure::Lossy(loss) => loss.scope != LossScope::Packet || loss.per_myriad == 10_000,
        // A packet passes through every delay line.
        Failure::Slow(_) => false,
        Failure::DeadHost
        | Failure::DeadProcess(_)
        | Failure::HungProcess(_)
        | Failure::Hush
        | Failure::Rebooted
        | Failure::Unreachable(_) => true,
    }
}

fn split(table: &mut Table) {
    let may_count = |stmt: &Stmt| matches!(stmt, Stmt::Count(_) | Stmt::Do(Verdict::Goto(_)));
    let needs_copy = |chain: &&Chain| chain.hook.is_none() || statements(chain).any(may_count);
    let counting: Vec<_> = table.chains.iter().filter(needs_copy).map(counting_chain).collect();

    let is_rate_limit = |set: &&Set| {
        let limits =
            |stmt: &Stmt| matches!(stmt, Stmt::Update(update) if update.over.is_some() && update.set == set.name);
        table.chains.iter().flat_map(statements).any(limits)
    };
    let limits = table.sets.iter().filter(is_rate_limit).map(|set| Set { name: copy_name(set.name), ..set.clone() });
    table.sets.extend(limits.collect::<Vec<_>>());

    for chain in &mut table.chains {
        chain.hook = chain.hook.take().map(|hook| shifted(hook, 1));
        for rule in &mut chain.rules {
            rule.0.retain(|stmt| !matches!(stmt, Stmt::Count(_)));
        }
    }
    table.chains.extend(counting);
}

fn counting_chain(chain: &Chain) -> Chain {
    let hook = chain.hook.clone().map(|hook| shifted(hook, -1));
    let mut rules = Vec::new();
    // A tagged packet was counted in the forward hook, and the chain that drops it may run after this one.
    if matches!(hook, Some(Hook::Egress(..))) {
        rules.push(rule([is_tagged(), accept()]));
    }
    let counting = chain.rules.iter().map(|original| rule(original.0.iter().filter_map(counting_statement)));
    rules.extend(counting.filter(has_effect));
    Chain { name: counting_name(&chain.name), hook, rules }
}

fn counting_statement(stmt: &Stmt) -> Option<Stmt> {
    match stmt {
        Stmt::Do(Verdict::Goto(chain)) => Some(goto(&counting_name(chain))),
        Stmt::Do(Verdict::Jump(chain)) => Some(jump(&counting_name(chain))),
        Stmt::Do(Verdict::Accept | Verdict::Drop) | Stmt::Reject(_) | Stmt::RedirectToLo | Stmt::Forward(_) => {
            Some(accept())
        }
        // With a shared limit, each packet would use up two tokens.
        Stmt::Update(update) if update.over.is_some() => {
            Some(Stmt::Update(Update { set: copy_name(update.set), ..update.clone() }))
        }
        // A later rule of the same chain matches this tag.
        Stmt::Write(..) if tags::sets_opened(stmt) => Some(stmt.clone()),
        Stmt::Write(..)
        | Stmt::Copy(..)
        | Stmt::Flip(..)
        | Stmt::Recall(_)
        | Stmt::ForThisHost
        | Stmt::CopyTo(_)
        | Stmt::CopyOnward(_)
        | Stmt::NoTrack => None,
        // The twin's own sets must also learn from the packets that another fault drops.
        Stmt::Update(_)
        | Stmt::Do(Verdict::Return)
        | Stmt::CountPerKey(..)
        | Stmt::Add(..)
        | Stmt::Delete(..)
        | Stmt::Learn(..)
        | Stmt::Forget(_)
        | Stmt::Count(_)
        | Stmt::Is(..)
        | Stmt::Opened(_)
        | Stmt::Marked(_)
        | Stmt::In(..)
        | Stmt::NotIn(..) => Some(stmt.clone()),
    }
}

fn has_effect(rule: &Rule) -> bool {
    let is_match =
        |stmt: &Stmt| matches!(stmt, Stmt::Is(..) | Stmt::Opened(_) | Stmt::Marked(_) | Stmt::In(..) | Stmt::NotIn(..));
    !rule.0.iter().all(is_match)
}

/// The name of the counting copy of a chain.
pub(super) fn counting_name(chain: &str) -> String {
    format!("count_{chain}")
}

/// The name of the counting copy of a rate limit's set.
fn copy_name(name: &str) -> &'static str {
    const COPIES: [&str; 4] = ["count_paced4", "count_paced6", "count_queued4", "count_queued6"];
    let copy = COPIES.into_iter().find(|copy| copy.strip_prefix("count_") == Some(name));
    copy.expect("every rate limit is listed")
}

fn statements(chain: &Chain) -> impl Iterator<Item = &Stmt> {
    chain.rules.iter().flat_map(|rule| &rule.0)
}

fn shifted(mut hook: Hook, offset: i32) -> Hook {
    match &mut hook {
        Hook::Prerouting(priority)
        | Hook::Input(priority)
        | Hook::Forward(priority)
        | Hook::Output(priority)
        | Hook::Postrouting(priority)
        | Hook::Reroute(priority)
        | Hook::Ingress(priority, _)
        | Hook::Egress(priority, _) => *priority += offset,
    }
    hook
}
