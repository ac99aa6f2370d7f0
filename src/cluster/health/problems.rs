//! What keeps a cluster from passing a strict check: any "no" or "unknown" in the table of `quorum`, an alarm, or
//! members that follow different leaders.

use std::collections::BTreeSet;

use super::snapshot::Snapshot;
use crate::cluster::view::View;
use crate::fault::joined;

impl Snapshot {
    /// Whether a wait for the cluster is over. A quorum that rejects writes is of no use.
    pub(crate) fn passes(&self, is_strict: bool) -> bool {
        if is_strict {
            self.strict_problems().is_empty()
        } else {
            self.is_healthy() && self.describe_alarms().is_none()
        }
    }

    /// One phrase for each problem.
    pub(crate) fn strict_problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for view in &self.views {
            let Some(problem) = member_problem(view) else { continue };
            let observer = view.from.as_ref().map_or_default(|from| format!(" (checked from {from})"));
            problems.push(format!("{} {problem}{observer}", view.node));
        }
        if !self.views.iter().any(View::is_voter) {
            problems.push("no member is a voter".into());
        }
        problems.extend(self.describe_alarms());

        let leaders = self.named_leaders();
        if leaders.len() > 1 {
            problems.push(format!("the members disagree on the leader ({})", joined(leaders, ", ")));
        }
        problems
    }

    pub(crate) fn describe_alarms(&self) -> Option<String> {
        let alarms: BTreeSet<_> = self.views.iter().flat_map(|view| &view.answer.alarms).collect();
        if alarms.is_empty() {
            return None;
        }
        Some(format!("the cluster rejects writes (alarm {})", joined(alarms, ", ")))
    }
}

fn member_problem(view: &View) -> Option<&'static str> {
    if view.answer.is_removed {
        return Some("is not in the member list");
    }
    match (view.live(), view.quorum()) {
        (Some(false), _) => Some("is not live"),
        (None, _) => Some("is not known to be live"),
        (_, Some(false)) => Some("has no quorum"),
        // A sound etcd learner cannot prove a quorum.
        _ if !view.is_voter() => None,
        (_, None) => Some("is not known to have a quorum"),
        _ if view.able() == Some(false) => Some("does not reach a majority"),
        _ => None,
    }
}
