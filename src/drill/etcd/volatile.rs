//! Keeps the default rounds from erasing the user's cluster.

use anyhow::Result;

use super::Etcd;
use crate::cleanup::data_loss::find_volatile;
use crate::cleanup::verb::Verb;
use crate::drill::spec::{Need, Plan};
use crate::record::outcome::Outcome;

impl Etcd {
    /// For a drill whose rounds the user has not named.
    pub(crate) fn protect_volatile_data(&mut self) -> Result<()> {
        self.volatile_member = find_volatile(self.members.iter().map(|member| &member.node))?;
        Ok(())
    }

    /// The outcome of a round that is left out because it would erase a member's data.
    pub(in crate::drill) fn left_out(&self, plan: &Plan) -> Option<Outcome> {
        let volatile = self.volatile_member.as_ref()?;
        let ends_members = plan.needs().any(|need| matches!(need, Need::Verb(Verb::Kill | Verb::Stop)));
        ends_members.then(|| Outcome::VolatileData(volatile.clone()))
    }
}
