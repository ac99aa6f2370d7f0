//! Decides which members are the `majority` and the `minority` of a partition.

use anyhow::Result;

use crate::cluster::{Cluster, Node, Question, Snapshot};
use crate::error::{NotRunning, Usage, is_of};
use crate::fault::Partition;
use crate::scenario::file::alias::Side;

/// Runs a health check if it is not known yet whether some member votes. The cluster remembers the answers.
pub(in crate::scenario) fn learn_votes(cluster: &Cluster, check: impl FnOnce() -> Result<Snapshot>) -> Result<()> {
    let is_unknown = |node: &Node| node.can_answer(Question::Voter) && cluster.last_known_vote(&node.name).is_none();
    if cluster.members().any(is_unknown) { check().map(drop) } else { Ok(()) }
}

/// The error if not exactly one partition is active.
pub(in crate::scenario) fn not_one_partition(side: Side, steps: &[&str]) -> Usage {
    Usage(match steps {
        [] => format!("{} needs an active partition, and none is active at this step", side.name()),
        _ => format!("{} is ambiguous: the partitions of steps {} are active", side.name(), steps.join(" and ")),
    })
}

/// The members on this side, in the cluster's order. Never empty.
pub(in crate::scenario) fn members_on(side: Side, partition: &Partition, cluster: &Cluster) -> Result<Vec<String>> {
    let members = cluster.member_names();
    let votes = |name: &str| cluster.last_known_vote(name) != Some(false);
    let is_stopped = |name: &str| {
        let presence = cluster.node(name).and_then(|node| cluster.require_present(node));
        presence.is_err_and(|error| is_of::<NotRunning>(&error))
    };
    let found = divide(side, &partition.groups(), &members, votes, is_stopped);
    let explain =
        |reason| Usage(format!("cannot tell the {} of partition {}: {reason}", side.name(), partition.shown_groups()));
    Ok(found.map_err(explain)?)
}

/// A node in no group, or in several, reaches more than one side. A stopped voter is on no side, but still counts.
fn divide(
    side: Side,
    groups: &[Vec<&str>],
    members: &[String],
    votes: impl Fn(&str) -> bool,
    is_stopped: impl Fn(&str) -> bool,
) -> Result<Vec<String>, String> {
    let mut placed = Vec::new();
    for name in members {
        let own: Vec<_> = (0..groups.len()).filter(|group| groups[*group].contains(&name.as_str())).collect();
        match own[..] {
            [group] => placed.push((name, group)),
            _ if !votes(name) => {}
            [] if is_stopped(name) => {}
            [] => return Err(format!("voter {name} is in no group, so it reaches all sides; name the nodes")),
            _ => return Err(format!("the sides overlap in voter {name}; name the nodes")),
        }
    }
    let total = members.iter().filter(|name| votes(name)).count();
    let voters_in = |group: usize| placed.iter().filter(|(name, own)| *own == group && votes(name)).count();
    let Some(majority) = (0..groups.len()).find(|group| voters_in(*group) > total / 2) else {
        return Err(format!("no side has more than half of the {total} voters; name the nodes"));
    };
    placed.retain(|(_, group)| (*group == majority) == (side == Side::Majority));
    if placed.is_empty() {
        return Err("it cuts off no member".into());
    }
    Ok(placed.into_iter().map(|(name, _)| name.clone()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes are letters. Member `l` does not vote, member `s` is stopped, and `x` is a client.
    fn sides(members: &str, groups: &str) -> [String; 2] {
        let members: Vec<_> = members.chars().map(String::from).collect();
        let groups: Vec<_> = groups.split(' ').map(|group| group.split(',').collect()).collect();
        [Side::Majority, Side::Minority].map(|side| {
            divide(side, &groups, &members, |name| name != "l", |name| name == "s")
                .map_or_else(|why| why, |on| on.concat())
        })
    }

    #[test]
    fn only_voters_decide_which_side_is_the_majority() {
        for (members, groups, expected) in [
            ("abc", "a b,c", ["bc", "a"]),
            ("abcde", "a,e b,c,d", ["bcd", "ae"]),
            ("abcde", "a b,c,d e", ["bcd", "ae"]),
            ("abcl", "a,l,x b,c", ["bc", "al"]),
            ("abcl", "a,l,x b,c,l,x", ["bc", "a"]),
            ("abcl", "a,b,c l", ["abc", "l"]),
            ("abcds", "a,b,c d", ["abc", "d"]),
            ("abc", "a,b,c x", ["abc", "it cuts off no member"]),
        ] {
            assert_eq!(sides(members, groups), expected, "{groups}");
        }
    }

    #[test]
    fn a_tie_or_an_overlap_has_no_sides() {
        for (members, groups, reason) in [
            ("abcd", "a,b c,d,x", "more than half of the 4 voters"),
            ("abcde", "a,b c,d e", "more than half of the 5 voters"),
            ("abcs", "a,b c", "more than half of the 4 voters"),
            ("abc", "a,b b,c", "overlap in voter b"),
            ("abcde", "a,b,c d", "voter e is in no group"),
        ] {
            assert!(sides(members, groups).iter().all(|error| error.contains(reason)), "{groups}");
        }
    }
}
