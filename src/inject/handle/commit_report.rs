//! What a commit has done, in the same form for every backend. The root session sends it as JSON.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::fault::{Fault, Name, Partition};
use crate::inject::commit::connections::Closed;
use crate::inject::read::counters::Packets;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Injected<'a> {
    pub(crate) parts: Vec<InjectedPart<'a>>,
    pub(crate) partition: Option<Partition>,
    /// The time between the first commit and the last. `None` if no remote node replied.
    pub(crate) spread_ms: Option<f64>,
    /// When the kernel confirmed the last commit. `None` for remote nodes.
    pub(crate) committed: Option<Timestamp>,
    /// Empty unless the fault is on remote nodes.
    pub(crate) hosts: Vec<HostCommit>,
}

/// The fault in one namespace.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct InjectedPart<'a> {
    pub(crate) place: String,
    pub(crate) namespace: Option<String>,
    pub(crate) fault: Cow<'a, Fault>,
    /// False if the part has only replaced other faults.
    pub(crate) has_rules: bool,
    /// `None` for a remote node that did not reply after the commit.
    pub(crate) commit: Option<CommitResult>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct CommitResult {
    pub(crate) took: Duration,
    pub(crate) closed: Closed,
    /// The replaced faults with their final counts.
    pub(crate) replaced: Vec<(Name, Packets)>,
}

/// The fields are documented in docs/json.md.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct HostCommit {
    pub(crate) node: String,
    pub(crate) committed_ms: Option<f64>,
    pub(crate) uncertain_ms: f64,
    pub(crate) lease_ends: Timestamp,
}

impl Injected<'_> {
    /// The fault as it is in each namespace that has rules.
    pub(crate) fn faults(&self) -> Vec<&Fault> {
        self.parts.iter().filter(|part| part.has_rules).map(|part| &*part.fault).collect()
    }

    /// The name for messages. Default names can differ between namespaces; then they are all listed.
    pub(crate) fn name(&self) -> String {
        let names: BTreeSet<_> = self.faults().iter().map(|fault| fault.name.to_string()).collect();
        Vec::from_iter(names).join(", ")
    }

    /// The parts whose commit is confirmed.
    pub(crate) fn commits(&self) -> impl Iterator<Item = (&InjectedPart<'_>, &CommitResult)> {
        self.parts.iter().filter_map(|part| Some((part, part.commit.as_ref()?)))
    }

    /// The packets of the fault that this commit has replaced in a namespace, if it has.
    pub(crate) fn final_count_of(&self, name: &Name, namespace: impl Fn() -> Option<String>) -> Option<Packets> {
        for (part, commit) in self.commits() {
            if let Some((_, packets)) = commit.replaced.iter().find(|(replaced, _)| replaced == name)
                && part.namespace == namespace()
            {
                return Some(*packets);
            }
        }
        None
    }

    /// Describes how simultaneous the commits were.
    pub(crate) fn accuracy(&self) -> String {
        let Some(spread) = self.spread_ms else { return "no node has replied".into() };
        if self.hosts.is_empty() {
            return format!("applied within {spread:.2} ms");
        }
        let replied = self.hosts.iter().filter(|host| host.committed_ms.is_some());
        let count = replied.clone().count();
        let uncertain = replied.map(|host| host.uncertain_ms).fold(0.0, f64::max);
        let nodes = if count == self.hosts.len() { String::new() } else { format!(" on the {count} that replied") };
        format!("applied{nodes} within {spread:.2} ms, clock uncertainty {uncertain:.2} ms")
    }
}
