//! Finds the aliases in a step, and replaces them by nodes. Validation and the run differ only in which nodes those are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use anyhow::{Result, bail};

use super::ScenarioContext;
use crate::cluster::{Aliases, Role};
use crate::error::Usage;
use crate::fault::PeerSpec;
use crate::linux::thread::lock;
use crate::ops::{self, TargetSelector};
use crate::scenario::file::alias::Alias;
use crate::scenario::file::{Action, Claim, Inject, Pick, Probe, Test};
use crate::scenario::request::StepRequest;

/// Whether an alias resolves as a host name in some places. A fault that cuts off the DNS must not change the answer.
#[derive(Default)]
pub(super) struct HostNames(Mutex<BTreeMap<(Alias, Vec<String>), bool>>);

/// The aliases in a step.
#[derive(Default)]
pub(in crate::scenario) struct FoundAliases {
    pub(in crate::scenario) aliases: BTreeSet<Alias>,
    /// The peers that are host names instead.
    pub(in crate::scenario) hosts: BTreeSet<Alias>,
}

/// A part of a step that names nodes.
enum Field<'a> {
    /// With the claim that a condition makes about them.
    Nodes(&'a mut Vec<String>, Option<Claim>),
    Node(&'a mut Option<String>),
    Inject(&'a mut Inject),
    Probe(&'a mut Probe),
}

fn fields(action: &mut Action) -> Vec<Field<'_>> {
    match action {
        Action::Inject(inject) => vec![Field::Inject(inject)],
        Action::Do(_, nodes) => vec![Field::Nodes(&mut nodes.0, None)],
        Action::Restart(restart) => vec![Field::Nodes(&mut restart.nodes.0, None)],
        Action::Run(run) => vec![Field::Node(&mut run.node)],
        Action::Probe(probe) => vec![Field::Probe(probe)],
        Action::Pick(Pick { of, seed: Some(_), .. }) => vec![Field::Nodes(&mut of.0, None)],
        Action::Pick(Pick { node, seed: None, .. }) => vec![Field::Node(node)],
        Action::Wait(condition) | Action::Expect(condition) => match &mut condition.test {
            Test::Cluster(test) => {
                let claims = test.claims.iter_mut().map(|(claim, names)| Field::Nodes(&mut names.0, Some(*claim)));
                claims.chain([Field::Node(&mut test.from)]).collect()
            }
            Test::Probe(probe) => vec![Field::Probe(probe)],
            Test::Command(run) => vec![Field::Node(&mut run.node)],
            Test::Recovered(_) | Test::Running(_) | Test::Hits { .. } => Vec::new(),
        },
        Action::Heal(_) | Action::Sleep(_) | Action::Repeat(_) | Action::OneOf(_) => Vec::new(),
    }
}

impl ScenarioContext {
    /// A node or service takes precedence over an alias.
    fn alias(&self, name: &str) -> Option<Alias> {
        Alias::parse(name).filter(|_| !self.cluster.has_name(name))
    }

    pub(in crate::scenario) fn find_aliases(&self, action: &Action) -> Result<FoundAliases> {
        let mut found = FoundAliases::default();
        let mut nodes = Vec::new();
        let mut add_peers = |peers: &mut dyn Iterator<Item = &PeerSpec>, selectors: &[TargetSelector]| {
            let has_members = self.cluster.members().next().is_some();
            for alias in peers.filter_map(|peer| self.alias(peer.name()?)).filter(|_| has_members) {
                if self.is_host_name(alias, selectors) { &mut found.hosts } else { &mut found.aliases }.insert(alias);
            }
            selectors.iter().filter_map(TargetSelector::node).map(str::to_owned).collect::<Vec<_>>()
        };
        for field in fields(&mut action.clone()) {
            nodes.extend(match field {
                Field::Nodes(names, _) => names.clone(),
                Field::Node(name) => Vec::from_iter(name.clone()),
                Field::Inject(Inject::Arguments(text)) | Field::Probe(Probe { arguments: text, .. })
                    if Alias::ALL.iter().all(|alias| !text.contains(alias.name())) =>
                {
                    Vec::new()
                }
                Field::Inject(inject) => match self.injection(inject)? {
                    StepRequest::Fault(step) => add_peers(&mut step.request.peers_and_filters(), &step.selectors),
                    StepRequest::Partition(step) => step.request.sides.names(),
                },
                Field::Probe(probe) => {
                    let step = (self.parser.probe)(&probe.arguments)?;
                    add_peers(&mut step.request.peers.iter(), &step.selectors)
                }
            });
        }
        found.aliases.extend(nodes.iter().filter_map(|name| self.alias(name)));
        found.hosts.retain(|host| !found.aliases.contains(host));
        Ok(found)
    }

    fn is_host_name(&self, alias: Alias, selectors: &[TargetSelector]) -> bool {
        let key = (alias, selectors.iter().map(|place| format!("{place:?}")).collect());
        let look_up = || ops::is_host_name(&self.cluster, alias.name(), selectors);
        !alias.is_reserved() && *lock(&self.host_names.0).entry(key).or_insert_with(look_up)
    }

    /// Returns the action with the names of nodes in place of its aliases.
    pub(in crate::scenario) fn expand_aliases(&self, action: &Action, aliases: &Aliases) -> Result<Action> {
        let mut action = action.clone();
        for field in fields(&mut action).into_iter().filter(|_| !aliases.is_empty()) {
            match field {
                Field::Nodes(names, claim) => *names = self.expand_list(names, claim, aliases)?,
                Field::Node(name) => *name = name.as_deref().map(|name| only_node(name, aliases)).transpose()?,
                Field::Inject(inject) => {
                    let mut injection = self.injection(inject)?;
                    match &mut injection {
                        StepRequest::Fault(step) => {
                            ops::expand_aliases(aliases, &mut step.request, &mut step.selectors);
                        }
                        StepRequest::Partition(step) => step.request.sides = aliases.expand_sides(&step.request.sides),
                    }
                    *inject = Inject::Request(Box::new(injection));
                }
                Field::Probe(probe) => {
                    for name in (self.parser.probe)(&probe.arguments)?.selectors.iter().filter_map(TargetSelector::node)
                    {
                        only_node(name, aliases)?;
                    }
                    probe.aliases = aliases.clone();
                }
            }
        }
        Ok(action)
    }

    /// An alias adds only the nodes that the list does not have yet.
    fn expand_list(&self, names: &[String], claim: Option<Claim>, aliases: &Aliases) -> Result<Vec<String>> {
        let listed = self.cluster.expand_groups(names);
        let mut expanded = Vec::new();
        for name in names {
            let Some(mut nodes) = aliases.get(name).map(<[String]>::to_vec) else {
                expanded.push(name.clone());
                continue;
            };
            let is_set = matches!(Alias::parse(name), Some(Alias::Side(_) | Alias::FOLLOWERS));
            if let (true, Some(Claim::Leader | Claim::NotLeader)) = (is_set, claim)
                && let Some(node) = self.cluster.non_member_leaders().next()
            {
                bail!(Usage(format!(
                    "{name} contains only sentinels, but the leader may be {}; pick the leader in an earlier step",
                    node.name
                )));
            }
            if claim.is_some_and(Claim::needs_vote) && matches!(Alias::parse(name), Some(Alias::Side(_))) {
                nodes.retain(|node| self.cluster.last_known_vote(node) != Some(false));
            }
            if nodes.is_empty() {
                bail!(Usage(format!("the {name} has no voters, only {}", aliases.expand(name).join(", "))));
            }
            nodes.retain(|node| !listed.contains(node) && !expanded.contains(node));
            expanded.extend(nodes);
        }
        Ok(expanded)
    }
}

/// `followers` is refused by name, so that the error comes before the run.
fn only_node(name: &str, aliases: &Aliases) -> Result<String> {
    match aliases.get(name) {
        None => Ok(name.to_owned()),
        Some(_) if name == Role::Followers.name() => {
            bail!(Usage("this field needs one node, but followers may be several; use a-follower".into()))
        }
        Some([node]) => Ok(node.clone()),
        Some(nodes) => bail!(Usage(format!(
            "one node is needed, but the {name} is {}; choose one with pick = {{ as = \"NAME\", of = \"{name}\" }}",
            nodes.join(", ")
        ))),
    }
}

/// Rejects a claim about the leader that holds by definition, because its role is resolved when the step starts.
/// `are_followers_kept` says whether `followers` means the nodes of an earlier step instead.
pub(in crate::scenario) fn reject_tautology(
    action: &Action,
    found: &FoundAliases,
    are_followers_kept: bool,
) -> Result<()> {
    for field in fields(&mut action.clone()) {
        let Field::Nodes(names, Some(claim)) = field else { continue };
        for alias in names.iter().filter_map(|name| Alias::parse(name)).filter(|alias| found.aliases.contains(alias)) {
            let key = match (claim, alias) {
                (Claim::Leader, Alias::Role(Role::Leader)) => "leader",
                (Claim::NotLeader, Alias::Role(Role::Follower)) => "not-leader",
                (Claim::NotLeader, Alias::FOLLOWERS) if !are_followers_kept => "not-leader",
                _ => continue,
            };
            bail!(Usage(format!(
                "{key} = {:?} holds for any leader; pick the leader in an earlier step, or use leader = \"all\"",
                alias.name()
            )));
        }
    }
    Ok(())
}
