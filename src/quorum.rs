//! The library API for health checks. See [`Quorum`] for an example.

use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::anyhow;

use crate::api::{Netns, Result};
use crate::cluster::{
    Cluster, Evidence, HEALTH_TIMEOUT, KubeOptions, KubeSource, MemberSource, NamedSelector, OtherNames, Snapshot,
    check_health, poll_health, stateful_set_deadlock, validate_members,
};
use crate::error::Usage;
use crate::inject::NetnsSelector;
use crate::strict;

/// A builder for the health check of `playdead quorum`, which queries each member from its own namespace. It needs the
/// feature `quorum`, which the default features include.
///
/// ```no_run
/// # fn main() -> playdead::Result<()> {
/// use playdead::{Netns, Partition, Quorum};
/// use std::time::Duration;
///
/// let (a, b, c) = (Netns::of_container("etcd1")?, Netns::of_container("etcd2")?, Netns::of_container("etcd3")?);
/// let quorum = Quorum::of([&a, &b, &c]);
/// quorum.wait(Duration::from_secs(30))?;
///
/// let partition = Partition::new().group([&a]).group([&b, &c]).inject()?;
/// assert!(quorum.status()?.without_quorum().contains(&"etcd1"));
/// partition.heal()?;
/// println!("the leader is {:?}", quorum.wait(Duration::from_secs(30))?.leader());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Quorum<'a> {
    source: MemberSource,
    kube_context: Option<String>,
    kube_namespace: Option<String>,
    checks: Vec<String>,
    timeout: Duration,
    is_strict: bool,
    /// `source` refers to their descriptors.
    members: PhantomData<&'a Netns>,
}

impl<'a> Quorum<'a> {
    /// Checks one member in each namespace, on the default ports of the [check](Self::check). A member has the name
    /// of its container, pod or namespace, or is named `pid N`.
    pub fn of(members: impl IntoIterator<Item = &'a Netns>) -> Self {
        let member = |Netns(target): &Netns| {
            // A restarted container is looked up again. Any other handle outlives its name, process or thread.
            let by_descriptor = || NetnsSelector::NetNs(format!("/proc/self/fd/{}", target.ns.as_raw_fd()));
            let selector = if target.origin.is_container() { target.origin.clone() } else { by_descriptor() };
            NamedSelector { selector, ..target.origin.clone().into() }
        };
        Self::new(MemberSource::Selectors(members.into_iter().map(member).collect()))
    }

    /// Checks the members in a nodes file, or in the directory or file of a running Compose project. Commands in a
    /// nodes file run with the privileges of this process.
    pub fn of_nodes(path: impl Into<PathBuf>) -> Self {
        Self::new(MemberSource::Path(path.into()))
    }

    /// Checks the pods of a Kubernetes workload such as `sts/etcd` or `app=etcd`, as `--kube` does. This runs
    /// `kubectl`.
    pub fn of_kube(workload: impl Into<String>) -> Self {
        Self::new(MemberSource::Kube(Box::new(KubeSource {
            workloads: vec![workload.into()],
            ..KubeSource::default()
        })))
    }

    fn new(source: MemberSource) -> Self {
        let timeout = HEALTH_TIMEOUT;
        Self {
            source,
            kube_context: None,
            kube_namespace: None,
            checks: Vec::new(),
            timeout,
            is_strict: false,
            members: PhantomData,
        }
    }

    /// Overrides the current context for [`of_kube`](Self::of_kube).
    #[must_use]
    pub fn kube_context(self, name: impl Into<String>) -> Self {
        Self { kube_context: Some(name.into()), ..self }
    }

    /// Overrides the context's namespace for [`of_kube`](Self::of_kube).
    #[must_use]
    pub fn kube_namespace(self, name: impl Into<String>) -> Self {
        Self { kube_namespace: Some(name.into()), ..self }
    }

    /// Chooses the health check as `--check` does, e.g. `zookeeper`, `etcd:12379` or `web=http:8080/health`. Repeat
    /// the call for further services. The default for [`of`](Self::of) is `etcd`.
    #[must_use]
    pub fn check(mut self, check: impl Into<String>) -> Self {
        self.checks.push(check.into());
        self
    }

    /// Sets the timeout for each request to a member. The default is 1 s.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Makes [`wait`](Self::wait) wait for all that `playdead quorum --strict` requires. `PLAYDEAD_STRICT=1` in the
    /// environment has the same effect.
    #[must_use]
    pub fn strict(self) -> Self {
        Self { is_strict: true, ..self }
    }

    /// Checks all members once.
    ///
    /// # Errors
    /// Fails if the options are invalid or the members cannot be looked up. A member that is down is not an error.
    pub fn status(&self) -> Result<QuorumStatus> {
        Ok(self.poll(None, |_| true)?)
    }

    /// Blocks until every voter has a quorum, and etcd has no alarm that makes it reject writes.
    ///
    /// # Errors
    /// Fails like [`status`](Self::status), or if the check cannot detect a quorum. After `limit`, fails with
    /// [`ErrorKind::Failed`](crate::ErrorKind::Failed) and the reason of each member.
    pub fn wait(&self, limit: Duration) -> Result<QuorumStatus> {
        let is_strict = strict::read_variable().map_err(anyhow::Error::from)? || self.is_strict;
        let status = self.poll(Some(limit), |snapshot| snapshot.passes(is_strict))?;
        if status.snapshot.passes(is_strict) {
            return Ok(status);
        }
        if status.is_healthy() {
            return Err(anyhow!("not healthy after {limit:?}: {}", status.snapshot.strict_problems().join("; ")).into());
        }
        Err(anyhow!("not every voter has a quorum after {limit:?}: {status}").into())
    }

    fn poll(&self, wait: Option<Duration>, is_done: impl Fn(&Snapshot) -> bool) -> anyhow::Result<QuorumStatus> {
        anyhow::ensure!(self.timeout.as_millis() > 0, Usage("the timeout must be at least 1ms".into()));
        let mut source = self.source.clone();
        match (&mut source, self.kube_context.clone(), self.kube_namespace.clone()) {
            (MemberSource::Kube(kube), context, namespace) => {
                kube.options = KubeOptions { context, namespace, ..KubeOptions::default() };
            }
            (_, None, None) => {}
            _ => anyhow::bail!(Usage("kube_context and kube_namespace need Quorum::of_kube".into())),
        }
        let (members, mut notes) = source.read(&self.checks)?;
        let cluster = Cluster::new(members, OtherNames::Rejected);
        notes.extend(validate_members(&cluster, wait.is_some())?);
        let snapshot = poll_health(
            wait.unwrap_or_default(),
            || check_health(Evidence::Active, &cluster, &[], self.timeout),
            is_done,
        )?;
        notes.extend(stateful_set_deadlock(&cluster, &snapshot));
        Ok(QuorumStatus { snapshot, notes })
    }
}

/// The answers of all members at one time. It displays as one line, with the reason of each member without a quorum.
#[derive(Debug, Clone)]
pub struct QuorumStatus {
    snapshot: Snapshot,
    notes: Vec<String>,
}

impl QuorumStatus {
    /// Returns whether every voter has a quorum.
    pub fn is_healthy(&self) -> bool {
        self.snapshot.is_healthy()
    }

    /// Returns the members through which the cluster answers.
    pub fn through(&self) -> Vec<&str> {
        self.snapshot.with_quorum()
    }

    /// Returns the members that are known to have no quorum. A member whose answer is unknown, e.g. because it needs
    /// credentials, is neither here nor in [`through`](Self::through).
    pub fn without_quorum(&self) -> Vec<&str> {
        let views = self.snapshot.views.iter().filter(|view| view.quorum() == Some(false));
        views.map(|view| view.node.as_str()).collect()
    }

    /// Returns the leader, if the members that have a quorum agree on one.
    pub fn leader(&self) -> Option<&str> {
        self.snapshot.leader()
    }

    /// Returns the leader's term, if the system reports one.
    pub fn term(&self) -> Option<u64> {
        self.snapshot.term()
    }

    /// Returns one-line warnings, such as a member that does not exist or a deadlocked StatefulSet.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }
}

impl Display for QuorumStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.snapshot.summary())?;
        let reasons = self.snapshot.views.iter().filter_map(|view| Some(format!("{}: {}", view.node, view.reason()?)));
        for line in reasons.chain(self.notes.clone()) {
            write!(f, "; {line}")?;
        }
        Ok(())
    }
}
