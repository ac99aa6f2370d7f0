//! Finds the lab nodes that the arguments of an action such as `lab kill` stand for.

use std::collections::BTreeMap;

use anyhow::Result;

use crate::cleanup::verb::Verb;
use crate::cluster::{self, Aliases, Cluster, OtherNames, Role};
use crate::lab::{self, Node};
use crate::ops;

/// Each name is a node, a role or `all`, with an optional `LAB/`. A node that is named twice is returned once.
pub(super) fn nodes(names: &[String], default_lab: Option<&str>, verb: Verb) -> Result<Vec<Node>> {
    let mut roles_by_lab = BTreeMap::new();
    let mut selected = Vec::new();
    for full_name in names {
        let (lab, name) = lab::split_name(default_lab, full_name);

        let found = if name == "all" {
            all(&lab::choose(lab)?, verb)?
        } else if Role::parse(name).is_some() {
            let lab = lab::choose(lab)?;
            if !roles_by_lab.contains_key(&lab) {
                roles_by_lab.insert(lab.clone(), resolve_roles(&lab, names)?);
            }
            let members = roles_by_lab[&lab].expand(name);
            members.iter().map(|member| lab::node(Some(&lab), member)).collect::<Result<_>>()?
        } else {
            vec![lab::node(default_lab, full_name)?]
        };

        for node in found {
            if !selected.contains(&node) {
                selected.push(node);
            }
        }
    }
    Ok(selected)
}

/// A failure applies to every member, so that one which has already crashed is reported. The other actions apply to
/// the nodes that need them.
fn all(lab: &str, verb: Verb) -> Result<Vec<Node>> {
    let mut statuses = lab::status(lab)?;
    statuses.retain(|status| if verb.is_failure() { status.etcd.is_some() } else { verb.repairs(status) });
    Ok(statuses.into_iter().map(|status| status.node).collect())
}

/// Resolves all roles among the names at once, so that `leader` and `a-follower` cannot be the same member.
fn resolve_roles(lab: &str, names: &[String]) -> Result<Aliases> {
    let roles: Vec<_> = names.iter().filter_map(|name| Role::parse(lab::split_name(None, name).1)).collect();
    let cluster = Cluster::new(cluster::lab_nodes(Some(lab))?, OtherNames::Rejected);
    ops::nodes_with_roles(&cluster, &roles, fastrand::u64(..))
}
