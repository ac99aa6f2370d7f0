//! Network partitions: which nodes cannot reach each other, in each direction.

mod published;
pub(crate) mod shares;

use std::fmt;

use serde::{Deserialize, Serialize};

use super::kind::Proto;
use crate::fault::text::list::joined;

/// Groups of connected nodes. Two nodes are disconnected unless they share a group. A node that is in no group is
/// connected to all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    nodes: Vec<String>,
    groups: Vec<Vec<usize>>,
    one_way: bool,
}

/// How the members of a cluster are split.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub enum Split {
    /// The smallest majority against the rest (3 or more members).
    Majority,
    /// Two halves; with an even number of members, neither has a majority.
    Halves,
    /// Each member reaches a different majority: itself and its ring neighbours (4 or more members).
    Ring,
    /// Two halves, plus one member connected to both (3 or more members).
    Bridge,
}

impl Partition {
    /// Splits `nodes` into groups of names. With `one_way`, packets from later groups to earlier ones are blocked, but
    /// those in the other direction still arrive.
    ///
    /// # Errors
    /// When a name is not that of a node, a group is empty, or nothing would be cut.
    pub fn new(nodes: &[String], groups: &[Vec<String>], one_way: bool) -> Result<Self, String> {
        let number = |name: &String| {
            let unknown = || match name.as_str() {
                "" => "empty node name; write each group without spaces, e.g. a,b c".to_owned(),
                "follower" => "unknown node \"follower\"; did you mean `--isolate a-follower`?".to_owned(),
                _ => format!("unknown node {name:?}; nodes: {}", nodes.join(", ")),
            };
            nodes.iter().position(|node| node == name).ok_or_else(unknown)
        };
        let mut numbered = Vec::new();
        for group in groups {
            let mut members = group.iter().map(number).collect::<Result<Vec<_>, _>>()?;
            members.sort_unstable();
            members.dedup();
            if members.is_empty() {
                return Err("partition has an empty group".into());
            }
            numbered.push(members);
        }
        let partition = Self { nodes: nodes.to_vec(), groups: numbered, one_way };
        if partition.cuts().is_empty() {
            let groups = if groups.is_empty() { "a partition without groups".into() } else { partition.shown_groups() };
            return Err(format!("{groups} separates no nodes; give at least two different groups"));
        }
        Ok(partition)
    }

    /// Splits the members; the same seed splits the same members in the same way.
    ///
    /// # Errors
    /// When there are too few of them.
    pub fn split(nodes: &[String], members: &[String], how: Split, seed: u64, one_way: bool) -> Result<Self, String> {
        let mut drawn = members.to_vec();
        fastrand::Rng::with_seed(seed).shuffle(&mut drawn);
        let count = drawn.len();
        let needed = how.needed();
        if count < needed {
            return Err(format!("this split needs at least {needed} members, got {}", members.len()));
        }
        let groups = match how {
            Split::Majority => halves(&drawn, count / 2 + 1),
            Split::Halves => halves(&drawn, count / 2),
            Split::Bridge => {
                let bridge = &drawn[0];
                let others = &drawn[1..];
                let sides = halves(others, others.len() / 2);
                sides.into_iter().map(|side| [vec![bridge.clone()], side].concat()).collect()
            }
            Split::Ring => {
                // Each member needs `count / 2` others for a majority. Take half of them, rounded up, from each side.
                let reach = (count / 2).div_ceil(2);
                let around = |first: usize| (0..=reach).map(|step| drawn[(first + step) % count].clone()).collect();
                (0..count).map(around).collect()
            }
        };
        Self::new(nodes, &groups, one_way)
    }

    /// Adds nodes to the first group, which is the majority of [`Split::Majority`].
    pub(crate) fn join_first_group(&mut self, names: &[String]) {
        self.join(0, names);
    }

    /// Adds nodes to the largest group, or to the first of several.
    pub(crate) fn join_largest_group(&mut self, names: &[String]) {
        self.join((0..self.groups.len()).rev().max_by_key(|group| self.groups[*group].len()).unwrap_or(0), names);
    }

    fn join(&mut self, group: usize, names: &[String]) {
        self.groups[group].extend((0..self.nodes.len()).filter(|node| names.contains(&self.nodes[*node])));
        self.groups[group].sort_unstable();
    }

    /// Lists the nodes on each side: `sides: a | b, c; connected to both sides: app`.
    pub(crate) fn describe_sides(&self) -> String {
        let sides: Vec<_> = self.groups().iter().map(|group| group.join(", ")).collect();
        let outside = (0..self.nodes.len()).filter(|node| !self.groups.iter().any(|group| group.contains(node)));
        let outside: Vec<_> = outside.map(|node| self.nodes[node].as_str()).collect();
        if outside.is_empty() {
            return format!("sides: {}", sides.join(" | "));
        }
        let all = if sides.len() == 2 { "both" } else { "all" };
        format!("sides: {}; connected to {all} sides: {}", sides.join(" | "), outside.join(", "))
    }

    /// The names of all nodes.
    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }

    /// The groups, by name.
    pub fn groups(&self) -> Vec<Vec<&str>> {
        let named = |group: &Vec<usize>| group.iter().map(|node| self.nodes[*node].as_str()).collect();
        self.groups.iter().map(named).collect()
    }

    /// Formats the groups as on the command line: `etcd1 etcd2,etcd3`.
    pub fn shown_groups(&self) -> String {
        joined(self.groups().iter().map(|group| group.join(",")), " ")
    }

    /// The blocked protocols. A one-way partition blocks only IP, because a sender soon stops without ARP replies.
    pub fn proto(&self) -> Proto {
        if self.one_way { Proto::Ip } else { Proto::All }
    }

    /// Whether what `from` sends still arrives at `to`.
    fn arrives(&self, from: usize, to: usize) -> bool {
        let of = |node: usize| self.groups.iter().enumerate().filter(move |(_, group)| group.contains(&node));
        let first = |node| of(node).next().map(|(number, _)| number);
        let (Some(sender), Some(receiver)) = (first(from), first(to)) else { return true };
        let together = of(from).any(|(_, group)| group.contains(&to));
        together || (self.one_way && sender < receiver)
    }

    /// Returns every blocked pair of sender and receiver.
    pub fn cuts(&self) -> Vec<(&str, &str)> {
        let pairs = (0..self.nodes.len()).flat_map(|to| (0..self.nodes.len()).map(move |from| (from, to)));
        let cut = pairs.filter(|(from, to)| !self.arrives(*from, *to));
        cut.map(|(from, to)| (self.nodes[from].as_str(), self.nodes[to].as_str())).collect()
    }
}

/// The reachability matrix: each row shows which senders reach that node. Other faults may block more.
impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Connectivity (row receives from column), ignoring other faults:")?;
        let title = "NODE";
        let first = self.nodes.iter().map(String::len).chain([title.len()]).max().unwrap_or(0);
        // "cut" is the widest cell.
        let widths: Vec<_> = std::iter::once(first).chain(self.nodes.iter().map(|name| name.len().max(3))).collect();
        let mut line = |cells: Vec<&str>| {
            let padded: Vec<_> = cells.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
            writeln!(f, "{}", padded.join("  ").trim_end())
        };
        line(std::iter::once(title).chain(self.nodes.iter().map(String::as_str)).collect())?;
        for (to, name) in self.nodes.iter().enumerate() {
            let cell = |from| {
                if from == to {
                    "-"
                } else if self.arrives(from, to) {
                    "yes"
                } else {
                    "cut"
                }
            };
            line(std::iter::once(name.as_str()).chain((0..self.nodes.len()).map(cell)).collect())?;
        }
        Ok(())
    }
}

impl Split {
    fn needed(self) -> usize {
        match self {
            Self::Halves => 2,
            Self::Majority | Self::Bridge => 3,
            Self::Ring => 4,
        }
    }
}

fn halves(members: &[String], first: usize) -> Vec<Vec<String>> {
    let (one, other) = members.split_at(first);
    vec![one.to_vec(), other.to_vec()]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn names(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    fn numbered(count: usize) -> Vec<String> {
        (0..count).map(|number| format!("n{number}")).collect()
    }

    fn of(groups: &str, one_way: bool) -> Result<Partition, String> {
        let groups: Vec<_> = groups.split(' ').map(|group| names(&group.replace(',', " "))).collect();
        Partition::new(&names("a b c x"), &groups, one_way)
    }

    #[test]
    fn groups_are_cut_from_each_other_and_who_is_in_none_or_in_both_is_not() {
        let split = of("a b,c", false).unwrap();
        assert_eq!(split.cuts(), [("b", "a"), ("c", "a"), ("a", "b"), ("a", "c")]);
        assert_eq!(of("a,c b,c", false).unwrap().cuts(), [("b", "a"), ("a", "b")]);
    }

    #[test]
    fn one_way_the_earlier_group_is_deaf_and_is_still_heard() {
        let split = of("a b,c", true).unwrap();
        assert_eq!(split.cuts(), [("b", "a"), ("c", "a")]);
        let shown = "Connectivity (row receives from column), ignoring other faults:\n\
                     NODE  a    b    c    x\n\
                     a     -    cut  cut  yes\n\
                     b     yes  -    yes  yes\n\
                     c     yes  yes  -    yes\n\
                     x     yes  yes  yes  -\n";
        assert_eq!(split.to_string(), shown);
    }

    #[test]
    fn what_would_cut_nobody_off_is_refused() {
        for groups in ["a", "a,b a,b", "a a"] {
            assert!(of(groups, false).unwrap_err().contains("separates no nodes"), "{groups}");
        }
        assert!(of("a z", false).unwrap_err().contains("\"z\"; nodes: a, b, c, x"));
        let three = numbered(3);
        assert!(
            Partition::split(&three, &three, Split::Ring, 1, false).unwrap_err().contains("at least 4 members, got 3")
        );
    }

    proptest! {
        #[test]
        fn every_split_keeps_its_promise(count in 2usize..10, seed: u64) {
            let nodes = numbered(count);
            let majority = count / 2 + 1;
            for how in [Split::Majority, Split::Halves, Split::Ring, Split::Bridge] {
                let Ok(split) = Partition::split(&nodes, &nodes, how, seed, false) else {
                    prop_assert!(count < how.needed());
                    continue;
                };
                let again = Partition::split(&nodes, &nodes, how, seed, false);
                prop_assert_eq!(again.as_ref(), Ok(&split));
                let heard = |to| (0..count).filter(|from| split.arrives(*from, to)).collect::<Vec<_>>();
                let sizes: Vec<_> = (0..count).map(|node| heard(node).len()).collect();
                match how {
                    Split::Majority => {
                        prop_assert_eq!(sizes.iter().filter(|size| **size == majority).count(), majority);
                        prop_assert_eq!(sizes.iter().filter(|size| **size == count - majority).count(), count - majority);
                    }
                    Split::Halves => prop_assert!(sizes.iter().all(|size| *size == count / 2 || *size == count.div_ceil(2))),
                    Split::Bridge => prop_assert_eq!(sizes.iter().filter(|size| **size == count).count(), 1),
                    Split::Ring => {
                        prop_assert!(sizes.iter().all(|size| *size >= majority && *size <= majority + 1), "{:?}", sizes);
                        let mut views: Vec<_> = (0..count).map(heard).collect();
                        views.sort();
                        views.dedup();
                        prop_assert!(views.len() == count, "{:?}", views);
                    }
                }
            }
        }
    }
}
