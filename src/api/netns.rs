//! The namespaces in which the library injects faults.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::Result;
use crate::fault::symptoms::observation::Observation;
use crate::id::ProcessId;
use crate::inject::{NetnsSelector, NetnsTarget};
use crate::linux::netns::NetNs;
use crate::probe;

/// A handle to a network namespace. It stays valid after the namespace's name is deleted or its last process exits.
/// The handle of a container or pod is an exception: it works only while that is running.
#[derive(Debug)]
pub struct Netns(pub(crate) NetnsTarget);

impl Netns {
    /// Opens the calling thread's namespace.
    ///
    /// # Errors
    /// Fails if `/proc` is not mounted.
    pub fn current() -> Result<Self> {
        Ok(Self(NetnsSelector::Here.open()?))
    }

    /// Opens a namespace by its `ip netns` name.
    ///
    /// # Errors
    /// Fails if the namespace does not exist or permission is denied.
    pub fn named(name: &str) -> Result<Self> {
        Ok(Self(NetnsTarget::named(name)?))
    }

    /// Opens the namespace of a running process, such as one in a container.
    ///
    /// # Errors
    /// Fails if the process does not exist or permission is denied.
    pub fn of_process(pid: u32) -> Result<Self> {
        Ok(Self(NetnsSelector::Pid(ProcessId(pid)).open()?))
    }

    /// Opens the namespace of a running Docker or Podman container by its name or ID. This runs `docker inspect` and
    /// `podman inspect`. Peer names are resolved as in the container.
    ///
    /// After a restart, the handle refers to the container's new namespace, but earlier faults stay in the old one.
    /// See [`InjectedFault::early_ends`](super::InjectedFault::early_ends).
    ///
    /// ```no_run
    /// # fn main() -> playdead::Result<()> {
    /// use playdead::{Fault, Netns};
    ///
    /// let fault = Fault::dead_process("db:5432").inject(&Netns::of_container("app")?)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails if no engine on this host runs exactly one such container, or if permission is denied.
    pub fn of_container(name: &str) -> Result<Self> {
        Ok(Self(NetnsSelector::Container(name.to_owned()).open()?))
    }

    /// Opens the namespace of a Kubernetes pod on this host by `NAMESPACE/NAME`, or by `NAME` if that is unique. The
    /// handle follows a replaced pod like that of a [container](Self::of_container).
    ///
    /// # Errors
    /// Fails if this host does not run exactly one such pod, or if permission is denied.
    pub fn of_pod(name: &str) -> Result<Self> {
        Ok(Self(NetnsSelector::Pod(name.to_owned()).open()?))
    }

    /// Opens a namespace file such as `/proc/PID/ns/net`.
    ///
    /// # Errors
    /// Fails if the file does not refer to a network namespace.
    pub fn at(path: &Path) -> Result<Self> {
        Ok(Self(NetnsTarget::new(NetnsSelector::NetNs(path.display().to_string()), NetNs::open(path)?)))
    }

    /// Runs `f` on a thread inside the namespace. Sockets and processes that `f` creates stay in the namespace. The
    /// calling thread's namespace does not change.
    ///
    /// # Errors
    /// Fails if the namespace cannot be entered. Entering any but the current one requires `CAP_SYS_ADMIN`.
    pub fn run<T: Send>(&self, f: impl FnOnce() -> T + Send) -> Result<T> {
        Ok(self.target()?.ns.run(f)?)
    }

    /// Probes a peer from this namespace over TCP (with an HTTP request), UDP and ping. `timeout` applies to each
    /// probe.
    ///
    /// # Errors
    /// Fails only if the probes cannot be run. An unresponsive peer is reported in the observations.
    pub fn probe(&self, peer: SocketAddr, timeout: Duration) -> Result<Vec<Observation>> {
        let options = probe::Options { timeout, ..probe::Options::default() };
        Ok(probe::look(&self.target()?.ns, &[peer], &options)?)
    }

    /// A fault in the former namespace of a container would affect nothing.
    pub(crate) fn target(&self) -> anyhow::Result<NetnsTarget> {
        let Self(target) = self;
        let has_left = target.origin.is_container() && !target.ns.is_still_at_path();
        if has_left { target.origin.open() } else { target.try_clone() }
    }
}
