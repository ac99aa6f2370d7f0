//! Decides which rounds a cluster allows. The default rounds must not erase the user's cluster.

use anyhow::{Context, Result, ensure};

use super::plan::{Need, Plan, Step};
use crate::cleanup::data_loss::find_volatile;
use crate::cleanup::verb::Verb;
use crate::drill::lab::{Etcd, History};
use crate::record::outcome::Outcome;

impl Etcd {
    /// For a drill whose rounds the user has not named.
    pub(crate) fn protect_volatile_data(&mut self) -> Result<()> {
        self.volatile_member = find_volatile(self.members.iter().map(|member| &member.node))?;
        Ok(())
    }

    /// The outcome of a round that is left out because it would erase a member's data.
    pub(crate) fn left_out(&self, plan: &Plan) -> Option<Outcome> {
        let volatile = self.volatile_member.as_ref()?;
        let ends_members = plan.needs().any(|need| matches!(need, Need::Verb(Verb::Kill | Verb::Stop)));
        if ends_members { Some(Outcome::VolatileData(volatile.clone())) } else { None }
    }

    /// Fails if the round cannot be applied to this cluster.
    pub(super) fn check_needs(&self, plan: &Plan) -> Result<()> {
        let size = self.members.len();
        let needed = plan.min_members();
        ensure!(size >= needed, "this round needs {needed} members, but the cluster has {size}");
        for need in plan.needs() {
            match need {
                Need::Access => ensure!(
                    self.members.iter().all(|member| member.node.location.is_some()),
                    "drill has no access to the members; describe them in a nodes file, and use --nodes"
                ),
                Need::Verb(verb) => _ = self.actions(verb, &self.names())?,
                Need::PrivateLab => _ = History::of(self)?,
            }
        }
        Ok(())
    }

    /// Fails if one of these rounds needs a program that is not installed.
    pub(crate) fn check_tools(&self, plans: &[&Plan]) -> Result<()> {
        if self.is_private() && plans.iter().any(|plan| plan.end.contains(&Step::Restore)) {
            History::of(self)?.backup().context("cannot run the round restore")?;
        }
        Ok(())
    }
}
