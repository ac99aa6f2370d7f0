//! Checks that a storm's COMMAND can reach a lab.
//!
//! The members' heartbeats are hits, so a fault's counters do not show this. COMMAND may enter the lab by itself, for
//! example with `playdead lab exec`, so the namespace in which it starts does not decide either.

use std::collections::HashSet;

use anyhow::Result;

use crate::cluster::{Node, NodeLocation};
use crate::id::ProcessId;
use crate::lab;
use crate::linux::netns::NetNs;
use crate::linux::process::table::ProcessTable;
use crate::ops::lacks_lab_route;

const ADVICE: &str = "run it in the lab, e.g. with --node agent";

/// The victims of a storm, all of which are lab nodes.
pub(in crate::scenario) struct LabVictims {
    pub(in crate::scenario) names: String,
    nodes: Vec<lab::Node>,
}

impl LabVictims {
    /// Returns `None` if a victim is not in a lab.
    pub(in crate::scenario) fn of(victims: &[Node]) -> Result<Option<Self>> {
        let mut nodes = Vec::new();
        for victim in victims {
            let Some(NodeLocation::Lab(name)) = &victim.location else { return Ok(None) };
            nodes.push(lab::node(None, name)?);
        }
        let names: Vec<_> = victims.iter().map(|victim| &*victim.name).collect();
        Ok(Some(Self { names: names.join(", "), nodes }))
    }

    /// Whether `ns` has a route to any victim.
    pub(in crate::scenario) fn is_reachable_from(&self, ns: &NetNs) -> Result<bool> {
        for node in &self.nodes {
            if !lacks_lab_route(ns, node)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a process of these sessions, or a descendant of one, has a route to any victim now.
    pub(in crate::scenario) fn is_reachable_by(&self, sessions: &[ProcessId]) -> Result<bool> {
        let mut seen = HashSet::new();
        for pid in ProcessTable::default().of_sessions(sessions) {
            // The process may have exited.
            let Ok(ns) = NetNs::of_pid(pid) else { continue };
            if seen.insert(ns.id()?) && self.is_reachable_from(&ns)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn no_route_note(&self) -> String {
        format!("there is no route to {} on this host, so the faults do not affect COMMAND; {ADVICE}", self.names)
    }

    pub(in crate::scenario) fn no_route_failure(&self) -> String {
        format!("COMMAND had no route to {} during the faults, so it was not tested; {ADVICE}", self.names)
    }
}
