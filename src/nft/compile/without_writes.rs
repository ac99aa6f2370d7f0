//! Adapts rules to a namespace in which the kernel forbids packet rewriting.
//!
//! A local sender then gets `EPERM` with the fallback, and on devices that are not Ethernet or are added later.

use super::tags::{self, tag};
use super::{Chain, Key, Rule, Stmt, Verdict};

/// Drops local packets instead of rerouting them to lo, so their senders get EPERM. Removes the rules that only make a
/// packet look more realistic.
pub(super) fn remove_from(chain: &mut Chain) {
    for rule in &mut chain.rules {
        drop_instead_of_reroute(rule);
    }
    chain.rules.retain(|rule| !rule.0.iter().any(writes));
}

fn drop_instead_of_reroute(rule: &mut Rule) {
    if let Some(doomed) = rule.0.iter().position(|stmt| *stmt == tag(tags::DOOMED)) {
        rule.0.truncate(doomed);
        rule.0.push(Stmt::Do(Verdict::Drop));
    }
}

/// Statements that only store values for a later rewrite count too, because they are useless without it.
fn writes(stmt: &Stmt) -> bool {
    match stmt {
        Stmt::Write(key, _) => !matches!(key, Key::Mark | Key::Priority),
        Stmt::Copy(..) | Stmt::Flip(..) | Stmt::Learn(..) | Stmt::Forget(_) | Stmt::Recall(_) => true,
        _ => false,
    }
}
