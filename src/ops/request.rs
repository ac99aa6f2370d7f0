//! The requests of the operations. Those for `heal`, `renew` and `probe` have the JSON form of docs/json.md.

use std::time::Duration;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use super::targets::TargetSelector;
use crate::fault::symptoms::observation::Probe;
use crate::fault::symptoms::signature::Expect;
use crate::fault::{
    Fault, FaultRequest, FlapSchedule, HitCheck, Lifetime, Members, Name, PartitionRequest, PeerSpec, ProgramScope,
    deserialize_list, deserialize_peers, parse_list, parse_names_or_peers, time,
};
use crate::inject::PlanOptions;
use crate::probe::{Keepalive, Options, Request};

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct HealRequest {
    /// Names of faults, or peers. Empty means all faults.
    #[serde(deserialize_with = "not_empty", skip_serializing_if = "Vec::is_empty")]
    pub(crate) names: Vec<String>,
    /// How long a process that holds a fault may take to release it.
    #[serde(with = "time::in_json")]
    pub(crate) wait: Duration,
    /// Other hosts get the same request, so a name that is unknown here is not yet a mistake.
    /// The reply then has the evidence instead of a verdict.
    pub(crate) among_others: bool,
    /// `None` leaves the choice to each fault.
    #[serde(rename = "require-hits")]
    pub(crate) require_hits: Option<bool>,
    /// Overrides `require_hits`, and also fails if a fault has expired or there is none.
    pub(crate) strict: bool,
}

impl Default for HealRequest {
    fn default() -> Self {
        Self {
            names: Vec::new(),
            wait: Duration::from_secs(10),
            among_others: false,
            require_hits: None,
            strict: false,
        }
    }
}

impl HealRequest {
    /// False if the heal only cleans up.
    pub(crate) fn needs_verdict(&self) -> bool {
        self.requires_hits(true)
    }

    /// `by_default` is the choice of the fault.
    pub(crate) fn requires_hits(&self, by_default: bool) -> bool {
        self.strict || self.require_hits.unwrap_or(by_default)
    }

    /// Whether the caller expects the faults to be active. Otherwise `--for` was their planned end.
    pub(crate) fn expects_active_faults(&self) -> bool {
        self.strict || !self.names.is_empty()
    }

    /// The request for one of several hosts, whose evidence the caller judges together.
    pub(super) fn for_host(&self) -> Self {
        Self { among_others: true, require_hits: None, strict: false, ..self.clone() }
    }
}

/// An empty list is probably an accident, and would heal everything.
fn not_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let names = deserialize_list(deserializer, parse_names_or_peers)?;
    if names.is_empty() {
        Err(D::Error::custom("the list of names is empty; omit it to heal all faults"))
    } else {
        Ok(names)
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RenewRequest {
    pub(crate) name: Name,
    #[serde(rename = "for", with = "time::in_json")]
    pub(crate) lease: Duration,
}

/// The fields are the options of `playdead probe`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct ProbeRequest {
    #[serde(deserialize_with = "probed_peers")]
    pub(crate) peers: Vec<PeerSpec>,
    pub(crate) fault: Vec<Name>,
    pub(crate) established: bool,
    #[serde(with = "time::in_json::nonzero")]
    pub(crate) timeout: Duration,
    pub(crate) expect: Option<Expect>,
    pub(crate) request: Option<Request>,
    #[serde(deserialize_with = "probes")]
    pub(crate) only: Vec<Probe>,
    #[serde(with = "time::in_json::nonzero")]
    pub(crate) user_timeout: Duration,
    pub(crate) keepalive: Keepalive,
    pub(crate) brief: bool,
}

fn probed_peers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PeerSpec>, D::Error> {
    Ok(deserialize_peers(deserializer)?.into_iter().map(PeerSpec::with_default_port).collect())
}

fn probes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Probe>, D::Error> {
    deserialize_list(deserializer, parse_list)
}

impl Default for ProbeRequest {
    fn default() -> Self {
        let Options { timeout, user_timeout, keepalive, .. } = Options::default();
        Self {
            peers: Vec::new(),
            fault: Vec::new(),
            established: false,
            timeout,
            expect: None,
            request: None,
            only: Vec::new(),
            user_timeout,
            keepalive,
            brief: false,
        }
    }
}

impl ProbeRequest {
    /// Whether the request is to verify active faults, rather than to probe any peer.
    pub(crate) fn verifies_faults(&self) -> bool {
        self.peers.is_empty() || !self.fault.is_empty()
    }

    /// A strict probe expects its peers to be alive, unless it has another expectation. The expectation is all
    /// that a root session or a remote host needs to know of the strictness.
    pub(crate) fn imply_expectation(&mut self, is_strict: bool) {
        if is_strict && !self.verifies_faults() {
            self.expect.get_or_insert(Expect::Alive);
        }
    }

    pub(crate) fn options(&self) -> Options {
        let usual = Probe::USUAL.into_iter().filter(|probe| self.established || !probe.opens_before());
        Options {
            timeout: self.timeout,
            probes: if self.only.is_empty() { usual.collect() } else { self.only.clone() },
            request: self.request.clone().unwrap_or(Request::HealthOverHttp),
            user_timeout: self.user_timeout,
            keepalive: self.keepalive,
            verifies_fault: self.verifies_faults(),
        }
    }
}

/// A probe whose peers may still be nodes and roles.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct ProbeCall {
    pub(crate) request: ProbeRequest,
    /// The namespaces or lab nodes to probe from, instead of the target.
    pub(crate) from: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct HealthRequest {
    /// The nodes and the other places from which all members are checked too.
    pub(crate) from: Vec<String>,
    pub(crate) selectors: Vec<TargetSelector>,
    pub(crate) needs_quorum: bool,
    pub(crate) timeout: Duration,
    /// Checks the members that etcd lists instead of the nodes, from the only place.
    pub(crate) etcd: Option<EtcdMembers>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EtcdMembers {
    /// The `HOST:PORT` of the members to ask for the list.
    pub(crate) contacts: Vec<String>,
    pub(crate) which: Members,
}

/// Peers and places, which may be roles.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Subjects {
    #[serde(deserialize_with = "deserialize_peers")]
    pub(crate) peers: Vec<PeerSpec>,
    pub(crate) selectors: Vec<TargetSelector>,
}

/// A fault or a partition, before its nodes and roles are resolved.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Injection {
    pub(crate) subject: Subject,
    pub(crate) flap: Option<FlapSchedule>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Subject {
    Fault {
        request: FaultRequest,
        selectors: Vec<TargetSelector>,
        /// Chooses `a-follower`.
        seed: u64,
    },
    Partition(PartitionRequest),
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct PrepareOptions {
    /// The plan is only shown, so it must also work without privileges.
    pub(crate) dry_run: bool,
    /// Labels namespaces with node names, and omits command-line hints from errors. A step has resolved its roles.
    pub(crate) is_step: bool,
    pub(crate) hit_check: HitCheck,
    /// See [`Fault::allows_no_hits`].
    pub(crate) allows_no_hits: bool,
    /// A feature that rules out remote nodes.
    #[serde(skip)]
    pub(crate) local_only: Option<&'static str>,
    /// Replaces a held lifetime on remote nodes. Unlike a held fault, one with a lease may cut the connection to its host.
    #[serde(skip)]
    pub(crate) remote_lease: Option<Duration>,
}

impl PrepareOptions {
    pub(super) fn for_plan(self, flap: Option<FlapSchedule>) -> PlanOptions {
        PlanOptions { dry_run: self.dry_run, flap, hit_check: self.hit_check, allows_no_hits: self.allows_no_hits }
    }

    pub(super) fn lifetime_on_remote_nodes(self, lifetime: Lifetime) -> Lifetime {
        self.remote_lease.filter(|_| lifetime == Lifetime::Held).map_or(lifetime, Lifetime::Lease)
    }
}

impl Injection {
    pub(crate) fn selectors(&self) -> &[TargetSelector] {
        // No `..`, for the reason given at `Call::selectors`.
        let Self { subject, flap: _ } = self;
        match subject {
            Subject::Fault { selectors, request: _, seed: _ } => selectors,
            Subject::Partition(_) => &[],
        }
    }

    pub(crate) fn scope(&self) -> Option<&ProgramScope> {
        match &self.subject {
            Subject::Fault { request, .. } => request.scope.as_ref(),
            Subject::Partition(_) => None,
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ObserveRequest {
    /// The scope for the client's processes.
    pub(crate) commands: ProgramScope,
    /// The fault in each target. Its peers are those that matter.
    pub(crate) faults: Vec<Fault>,
    /// The namespace in which the client starts, followed by the targets.
    pub(crate) selectors: Vec<TargetSelector>,
}
