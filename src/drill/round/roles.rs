//! Runs a round on the nodes that have the drill's roles at its fault.
//!
//! An earlier round can move a role, even after its heal, because a member that returns may force an election.

use anyhow::Result;

use super::{Execution, Shared};
use crate::drill::context::{Resolved, RoundContext};
use crate::drill::spec::{DrillKind, Round};
use crate::record::{RoundReport, RoundResult};

/// Maximum number of times that a round starts.
const MAX_ATTEMPTS: usize = 4;

pub(super) enum Attempt {
    Finished(Box<RoundReport>),
    /// A role has moved while the client warmed up.
    RoleMoved,
}

impl Round<'_> {
    pub(super) fn run_on_current_roles(&self, context: &RoundContext, shared: &Shared) -> Result<RoundReport> {
        for _ in 0..MAX_ATTEMPTS {
            let Resolved { drill, roles } = context.setup.resolve_roles()?;
            let round = Round { drill: &drill, ..*self };
            if let Attempt::Finished(report) = round.attempt(context, shared, &roles)? {
                let roles = roles.iter().map(|(role, nodes)| (role.to_owned(), nodes.to_vec())).collect();
                return Ok(RoundReport { roles, ..*report });
            }
        }
        Ok(RoundReport {
            kind: self.kind.map(DrillKind::name).unwrap_or_default(),
            result: RoundResult::Untested,
            reasons: vec![format!("a role moved to another node before the fault, {MAX_ATTEMPTS} times in a row")],
            hint: Some("wait until the cluster keeps its leader, or name a node".into()),
            ..RoundReport::default()
        })
    }
}

impl Execution<'_> {
    pub(super) fn has_role_moved(&self) -> Result<bool> {
        Ok(!self.roles.is_empty() && self.context.setup.resolve_roles()?.roles != *self.roles)
    }
}
