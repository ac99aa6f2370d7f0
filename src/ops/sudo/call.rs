//! What an unprivileged playdead can ask of its root session.

use std::net::SocketAddr;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::cluster::{Access, ExportedCluster};
use crate::fault::ProgramScope;
use crate::id::ProcessId;
use crate::inject::NetnsSelector;
use crate::ops::request::{HealRequest, HealthRequest, ProbeCall, RenewRequest, Subjects};
use crate::ops::request::{Injection, ObserveRequest, PrepareOptions};
use crate::ops::targets::{SearchSelector, TargetSelector};

/// Each call runs the method of the same name of an `Executor`, a `Prepared` or a `HealthWatch`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", rename_all_fields = "kebab-case", deny_unknown_fields)]
pub(crate) enum Call {
    /// Sets the nodes for the following calls.
    Open {
        cluster: ExportedCluster,
        etcd_access: Box<Access>,
        verbose: bool,
    },
    Prepare(Box<Injection>, PrepareOptions),
    Describe,
    Validate,
    /// Returns the fault's id, its description and its notes.
    Commit {
        at: Option<Timestamp>,
    },
    Fault {
        id: usize,
        call: FaultCall,
    },
    AddToScope {
        scope: ProgramScope,
        pid: ProcessId,
    },
    /// Returns the observer's id and its notes.
    Observe(ObserveRequest),
    Observer {
        id: usize,
        call: ObserverCall,
    },
    ResolveRoles(Subjects),
    FindInside(TargetSelector),
    Status(SearchSelector),
    Heal(SearchSelector, HealRequest),
    Renew(SearchSelector, RenewRequest),
    Probe(Vec<TargetSelector>, ProbeCall),
    Verify(SearchSelector, ProbeCall),
    Doctor(Vec<TargetSelector>),
    WatchHealth(HealthRequest),
    CheckHealth,
}

/// Each call runs the method of the same name of a `FaultHandle`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum FaultCall {
    StartFlapping,
    Evidence,
    HasEnded,
    WatchIfDueSoon,
    Heal,
    RollBack { cause: String },
}

/// Each call but `End` runs the method of the same name of an `ObserverHandle`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum ObserverCall {
    Add { pid: ProcessId, marker: String },
    Follow(Vec<SocketAddr>),
    Unfollow,
    IsPeerAbsent,
    Processes,
    Sample,
    End,
}

impl Call {
    /// Every namespace that the call names, apart from the nodes of [`Open`](Self::Open). The root session refuses
    /// paths among them, so the patterns name every field: a new one must not compile until it is considered here.
    pub(crate) fn selectors(&self) -> Vec<TargetSelector> {
        let with_origins = |selectors: &[TargetSelector], probe: &ProbeCall| {
            let ProbeCall { from, request: _ } = probe;
            let from = from.iter().map(|name| TargetSelector::Namespace(NetnsSelector::NetNs(name.clone())));
            selectors.iter().cloned().chain(from).collect()
        };
        match self {
            Self::Prepare(injection, _) => injection.selectors().to_vec(),
            Self::Status(search) | Self::Heal(search, _) | Self::Renew(search, _) => search.selectors().to_vec(),
            Self::Probe(selectors, probe) => with_origins(selectors, probe),
            Self::Verify(search, probe) => with_origins(search.selectors(), probe),
            Self::ResolveRoles(Subjects { selectors, peers: _ })
            | Self::Observe(ObserveRequest { selectors, commands: _, faults: _ })
            | Self::Doctor(selectors) => selectors.clone(),
            Self::WatchHealth(request) => {
                // `from` has names of nodes.
                let HealthRequest { selectors, from: _, needs_quorum: _, timeout: _, etcd: _ } = request;
                selectors.clone()
            }
            Self::FindInside(place) => vec![place.clone()],
            Self::Open { cluster: _, etcd_access: _, verbose: _ }
            | Self::Describe
            | Self::Validate
            | Self::Commit { at: _ }
            | Self::Fault { id: _, call: _ }
            | Self::AddToScope { scope: _, pid: _ }
            | Self::Observer { id: _, call: _ }
            | Self::CheckHealth => Vec::new(),
        }
    }
}
