//! Predicts the nodes of aliases before the run, so that their steps can be validated.

use anyhow::{Result, bail};

use super::ScenarioContext;
use super::aliases::FoundAliases;
use super::sides::{learn_votes, members_on, not_one_partition};
use crate::cleanup::cancel::CancelToken;
use crate::cluster::{Aliases, Evidence, HEALTH_TIMEOUT, Question, Role};
use crate::fault::Partition;
use crate::scenario::file::alias::{Alias, Side};

/// A partition of an earlier step that has not been healed.
pub(super) struct EarlierPartition {
    pub(super) step: String,
    pub(super) name: Option<String>,
    /// `None` if they are determined at run time.
    pub(super) groups: Option<Partition>,
    /// Whether its lease may have expired, or a later fault may have replaced it.
    pub(super) may_have_ended: bool,
}

/// What the aliases of a step will stand for.
#[derive(Default)]
pub(super) struct Prediction {
    pub(super) known: Aliases,
    /// The other aliases, each with the nodes that it may stand for.
    pub(super) unresolved: Vec<(Alias, Vec<String>)>,
}

impl Prediction {
    /// Fails if an alias cannot have any node.
    pub(super) fn new(
        context: &ScenarioContext,
        found: &FoundAliases,
        partitions: &[EarlierPartition],
    ) -> Result<Self> {
        let cluster = &context.cluster;
        let mut prediction = Self::default();
        for alias in &found.aliases {
            let candidates = match alias {
                Alias::Role(_) => {
                    Role::require_support(cluster)?;
                    let members = cluster.members().filter(|member| member.can_answer(Question::Leader));
                    members.chain(cluster.non_member_leaders()).map(|node| node.name.clone()).collect()
                }
                Alias::Side(side) => {
                    if let Some(members) = known_members(context, *side, partitions)? {
                        prediction.known.insert(side.name(), members);
                        continue;
                    }
                    cluster.member_names()
                }
            };
            prediction.unresolved.push((*alias, candidates));
        }
        Ok(prediction)
    }

    /// Gives each unresolved alias one node, in turn every one of its candidates. The step is valid if any of these is.
    pub(super) fn stand_ins(&self) -> impl Iterator<Item = Aliases> {
        let rounds = self.unresolved.iter().map(|(_, candidates)| candidates.len()).max().unwrap_or(1);
        (0..rounds).map(|round| {
            let mut aliases = self.known.clone();
            for (index, (alias, candidates)) in self.unresolved.iter().enumerate() {
                aliases.insert(alias.name(), Vec::from_iter(candidates.iter().cycle().nth(round + index).cloned()));
            }
            aliases
        })
    }
}

fn known_members(
    context: &ScenarioContext,
    side: Side,
    partitions: &[EarlierPartition],
) -> Result<Option<Vec<String>>> {
    context.cluster.require_members()?;
    let active: Vec<_> = partitions.iter().filter(|partition| !partition.may_have_ended).collect();
    // With any other partition than this one, the step fails at run time.
    let only = match (&active[..], partitions) {
        (&[only], _) | ([], [only]) => only,
        ([], [_, ..]) => return Ok(None),
        _ => bail!(not_one_partition(side, &active.iter().map(|one| one.step.as_str()).collect::<Vec<_>>())),
    };
    // A member that is cut off may be unable to report its vote later. A dry run may lack the privileges to ask.
    let has_votes = learn_votes(&context.cluster, || {
        context.check_health(Evidence::Passive, &[], HEALTH_TIMEOUT, &CancelToken::new())
    })
    .is_ok();
    only.groups.as_ref().filter(|_| has_votes).map(|groups| members_on(side, groups, &context.cluster)).transpose()
}
