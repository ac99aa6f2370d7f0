//! Names whose nodes depend on the state of the cluster, such as `leader` or a scenario's `minority`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::fault::{PeerSpec, Sides};

/// The nodes that such names stood for when they were resolved. The methods leave other names unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Aliases(BTreeMap<String, Vec<String>>);

impl<'a> FromIterator<(&'a str, Vec<String>)> for Aliases {
    fn from_iter<T: IntoIterator<Item = (&'a str, Vec<String>)>>(pairs: T) -> Self {
        Self(pairs.into_iter().map(|(name, nodes)| (name.to_owned(), nodes)).collect())
    }
}

impl Aliases {
    pub(crate) fn insert(&mut self, name: &str, nodes: Vec<String>) {
        self.0.insert(name.to_owned(), nodes);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&[String]> {
        self.0.get(name).map(Vec::as_slice)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.0.iter().map(|(name, nodes)| (name.as_str(), nodes.as_slice()))
    }

    pub(crate) fn expand(&self, name: &str) -> Vec<String> {
        self.get(name).map_or_else(|| vec![name.to_owned()], <[String]>::to_vec)
    }

    pub(crate) fn expand_peers(&self, peers: &[PeerSpec]) -> Vec<PeerSpec> {
        let expand = |peer: &PeerSpec| match peer.name().and_then(|name| self.get(name)) {
            Some(nodes) => nodes.iter().map(|node| PeerSpec::named(node, peer.ports)).collect(),
            None => vec![peer.clone()],
        };
        peers.iter().flat_map(expand).collect()
    }

    pub(crate) fn expand_sides(&self, sides: &Sides) -> Sides {
        let expand = |names: &Vec<String>| names.iter().flat_map(|name| self.expand(name)).collect::<Vec<_>>();
        match sides {
            Sides::Groups(groups) => Sides::Groups(groups.iter().map(expand).collect()),
            Sides::Isolate(_) => Sides::Isolate(expand(&sides.names()).join(",")),
            Sides::Split(_) => sides.clone(),
        }
    }
}
