//! The library API for test suites. See [`Fault`] and [`Partition`] for examples.

mod flap;
mod kind;
mod slow;

use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ipnet::IpNet;

pub use self::flap::Flap;
pub use self::kind::{Kind, OpenConnections};
pub use self::slow::SlowLink;
use crate::error::{Missing, Usage, is_of};
use crate::fault::observation::Observation;
use crate::fault::shares::NodeFacts;
use crate::fault::{
    self, Code, Connections, Direction, FaultRequest, FlapSchedule, Lifetime, Loss, LossScope, Name, Overrides,
    PartitionRequest, PeerSpec, Ports, Proto, parse_peers,
};
use crate::inject::{self, Approved, BothHits, Dropped, Hits, NetnsTarget, OwnedFault, PlanOptions, Selector, Sockets};
use crate::linux::netns::NetNs;
use crate::probe;

/// An error from this library. It displays as one line: what failed, where, and how to fix it.
pub struct Error(anyhow::Error);

/// The category of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request is invalid, or a safety check refused it.
    Usage,
    /// A required privilege or kernel feature is missing.
    Missing,
    /// The operation was attempted and failed.
    Failed,
}

impl Error {
    /// Returns the category of this error.
    pub fn kind(&self) -> ErrorKind {
        match () {
            () if is_of::<Usage>(&self.0) => ErrorKind::Usage,
            () if is_of::<Missing>(&self.0) => ErrorKind::Missing,
            () => ErrorKind::Failed,
        }
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#}", self.0)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

impl std::error::Error for Error {}

impl From<anyhow::Error> for Error {
    fn from(error: anyhow::Error) -> Self {
        Self(error)
    }
}

/// The result type of this library.
pub type Result<T, E = Error> = std::result::Result<T, E>;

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
        Ok(Self(Selector::Here.open()?))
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
        Ok(Self(Selector::Pid(pid).open()?))
    }

    /// Opens the namespace of a running Docker or Podman container by its name or ID. This runs `docker inspect` and
    /// `podman inspect`. Peer names are resolved as in the container.
    ///
    /// After a restart, the handle refers to the container's new namespace, but earlier faults stay in the old one.
    /// See [`InjectedFault::early_ends`].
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
        Ok(Self(Selector::Container(name.to_owned()).open()?))
    }

    /// Opens the namespace of a Kubernetes pod on this host by `NAMESPACE/NAME`, or by `NAME` if that is unique. The
    /// handle follows a replaced pod like that of a [container](Self::of_container).
    ///
    /// # Errors
    /// Fails if this host does not run exactly one such pod, or if permission is denied.
    pub fn of_pod(name: &str) -> Result<Self> {
        Ok(Self(Selector::Pod(name.to_owned()).open()?))
    }

    /// Opens a namespace file such as `/proc/PID/ns/net`.
    ///
    /// # Errors
    /// Fails if the file does not refer to a network namespace.
    pub fn at(path: &Path) -> Result<Self> {
        Ok(Self(NetnsTarget::new(Selector::NetNs(path.display().to_string()), NetNs::open(path)?)))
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

/// The peer that stands for the namespace in which the fault is injected, so that all of its clients are affected. A
/// process fault covers all ports that it listens on. For one port, use a peer such as `":5432"`.
///
/// ```no_run
/// # fn main() -> playdead::Result<()> {
/// use playdead::{Fault, Itself, Netns};
///
/// let fault = Fault::dead_host(Itself).inject(&Netns::of_container("db")?)?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy)]
pub struct Itself;

impl Display for Itself {
    /// No host can have this name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<itself>")
    }
}

fn parse_peer(peer: &impl Display) -> Result<Vec<PeerSpec>, String> {
    let text = peer.to_string();
    if text == Itself.to_string() { Ok(vec![PeerSpec::itself()]) } else { parse_peers(&text) }
}

/// A builder for a simulated peer failure. The fault affects every client whose traffic to the peer starts in or passes
/// through the namespace where it is injected.
///
/// ```standalone_crate
/// # include!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kit/doctests.rs"));
/// # fn main() -> playdead::Result<()> {
/// # let _netns = namespaces(&["doc-fault"]);
/// use playdead::{Fault, Netns};
/// use std::time::Duration;
///
/// let netns = Netns::named("doc-fault")?;
/// let fault = Fault::dead_host("127.0.0.9").inject(&netns)?;
/// netns.probe("127.0.0.9:80".parse().unwrap(), Duration::from_millis(200))?;
/// assert!(fault.counters()?.to_peer.packets > 0);
/// drop(fault); // heals the fault, as does a panic
/// # Ok(())
/// # }
/// ```
///
/// Without [`lease`](Self::lease) the kernel removes the fault when this process exits, even on `SIGKILL`.
#[derive(Debug, Clone)]
pub struct Fault {
    /// Excludes the peers, the exceptions and the name, whose syntax errors are reported at injection time.
    request: FaultRequest,
    /// Parsed immediately, so that `Debug` cannot show the credentials of a URL.
    peers: Vec<Result<Vec<PeerSpec>, String>>,
    except: Vec<Result<Vec<PeerSpec>, String>>,
    name: Option<String>,
    flap: Option<Flap>,
    /// An invalid option of the kind.
    error: Option<String>,
}

impl Fault {
    /// Drops all traffic to and from the peer, including ARP and neighbour discovery, as if it had lost power.
    ///
    /// In every constructor, `peer` is `ADDR`, `ADDR/PREFIX`, `ADDR:PORT`, `[ADDR6]:PORT`, `NAME:PORT`, a URL such as
    /// `postgres://app@db1/app`, or a comma-separated list of these. `0.0.0.0/0:PORT` and `[::/0]:PORT` select a
    /// port on every host. [`Itself`] and `:PORT` select the namespace in which the fault is injected.
    pub fn dead_host(peer: impl Display) -> Self {
        Self::new(Kind::DeadHost, peer)
    }

    /// Refuses TCP with RST and UDP with an ICMP error, and closes open connections as `kill -9` would. The peer needs
    /// a port.
    pub fn dead_process(peer: impl Display) -> Self {
        Self::new(Kind::DeadProcess(OpenConnections::Fin), peer)
    }

    /// Accepts connections and acknowledges data, but drops the replies. The peer needs a port, and still executes the
    /// requests that it receives.
    pub fn hung_process(peer: impl Display) -> Self {
        Self::new(Kind::HungProcess(None), peer)
    }

    /// Answers every packet to the peer with ICMP "host unreachable", as a router would.
    pub fn unreachable(peer: impl Display) -> Self {
        Self::new(Kind::Unreachable(Code::Host), peer)
    }

    /// Resets open connections when they next send data. New connections work.
    pub fn rebooted(peer: impl Display) -> Self {
        Self::new(Kind::Rebooted, peer)
    }

    /// Drops `percent` of the packets in each direction. [`inject`](Self::inject) rejects a value outside 0.01 to 100.
    pub fn lossy(peer: impl Display, percent: f64) -> Self {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
        let per_myriad = if (0.01..=100.0).contains(&percent) { (percent * 100.0).round() as u32 } else { 0 };
        Self::new(Kind::Lossy(Loss { per_myriad, scope: LossScope::Packet }), peer)
    }

    /// Delays, throttles or damages packets. A thread of this process forwards them, so the fault ends with the process
    /// even if it has a [`lease`](Self::lease). It needs `/dev/net/tun`.
    pub fn slow(peer: impl Display, link: SlowLink) -> Self {
        let shape = link.shape();
        Self { error: shape.clone().err(), ..Self::of_kind(fault::Kind::Slow(shape.unwrap_or_default()), peer) }
    }

    /// Creates a fault of any [`Kind`], for options that the other constructors do not expose.
    pub fn new(kind: Kind, peer: impl Display) -> Self {
        Self::of_kind(kind.internal(), peer)
    }

    fn of_kind(kind: fault::Kind, peer: impl Display) -> Self {
        let request = FaultRequest { lifetime: Lifetime::Held, ..FaultRequest::new(kind, Vec::new()) };
        Self { request, peers: vec![parse_peer(&peer)], except: Vec::new(), name: None, flap: None, error: None }
    }

    /// Adds another peer.
    #[must_use]
    pub fn and(mut self, peer: impl Display) -> Self {
        self.peers.push(parse_peer(&peer));
        self
    }

    /// Limits the fault to traffic between the peers and `other`. Repeat the call to add more networks.
    #[must_use]
    pub fn with(mut self, other: IpNet) -> Self {
        self.request.with.push(other);
        self
    }

    /// Spares traffic that has `address` at either end. It is an address, prefix or host name with an optional port or
    /// port range, or a comma-separated list of these. Repeat the call to add more.
    #[must_use]
    pub fn except(mut self, address: impl Display) -> Self {
        self.except.push(parse_peers(&address.to_string()));
        self
    }

    /// Limits the fault to packets to the peer, or to packets from it.
    #[must_use]
    pub fn direction(mut self, direction: Direction) -> Self {
        self.request.direction = direction;
        self
    }

    /// Limits the fault to one protocol.
    #[must_use]
    pub fn proto(mut self, proto: Proto) -> Self {
        self.request.proto = proto;
        self
    }

    /// Limits the fault to TCP connections that are already open, or to new ones.
    #[must_use]
    pub fn connections(mut self, connections: Connections) -> Self {
        self.request.connections = connections;
        self
    }

    /// Adds a destination port of the peer process's outgoing connections, which the fault also affects. The default is
    /// the port that the process listens on.
    #[must_use]
    pub fn connects_to(mut self, port: u16) -> Self {
        self.request.connects_to.get_or_insert_default().push(Ports { first: port, last: port });
        self
    }

    /// Sets the name in `playdead status`. By default it is derived from the kind and the peers.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Makes the kernel end the fault after `lease` instead of when this process exits. Dropping the [`InjectedFault`]
    /// still heals it. [`inject`](Self::inject) rejects a lease under 1 ms with [`ErrorKind::Usage`].
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Self {
        self.request.lifetime = Lifetime::Lease(lease);
        self
    }

    /// Replaces faults that have the same name or match some of the same packets.
    #[must_use]
    pub fn replace(mut self) -> Self {
        self.request.replace = true;
        self
    }

    /// Allows the fault to cut the SSH connection from which this process was started.
    #[must_use]
    pub fn allow_lockout(mut self) -> Self {
        self.request.allow_lockout = true;
        self
    }

    /// Allows the fault in a container or pod that uses the host's network. It then affects the whole host.
    #[must_use]
    pub fn allow_host_network(mut self) -> Self {
        self.request.allow_host_network = true;
        self
    }

    /// Turns the fault on and off repeatedly. A [`lease`](Self::lease) then limits the total time.
    #[must_use]
    pub fn flap(self, flap: Flap) -> Self {
        Self { flap: Some(flap), ..self }
    }

    /// Injects the fault into `netns`.
    ///
    /// # Errors
    /// Fails without changing anything if:
    ///
    /// - a peer is neither an address nor a resolvable name
    /// - a different fault has the same name
    /// - the lease is under 1 ms ([`ErrorKind::Usage`])
    /// - the fault would cut the caller's SSH connection, unless [`allow_lockout`](Self::allow_lockout) is set
    /// - a container or pod has stopped, or uses the host's network without
    ///   [`allow_host_network`](Self::allow_host_network)
    /// - the caller lacks `CAP_NET_ADMIN`
    pub fn inject(&self, netns: &Netns) -> Result<InjectedFault> {
        let (mut request, targets) = (self.request()?, vec![netns.target()?]);
        let flap = self.flap.map(|flap| flap.schedule(&mut request.lifetime)).transpose()?;
        let options = PlanOptions { dry_run: false, flap };
        let resolve = |target: &NetnsTarget, peer: &PeerSpec| inject::look_up(&target.ns, peer);
        let approved = inject::plan_fault(targets, &request, options, &mut Sockets::default(), resolve)?;
        InjectedFault::commit(approved, flap)
    }

    fn request(&self) -> anyhow::Result<FaultRequest> {
        if let Some(error) = &self.error {
            return Err(Usage(error.clone()).into());
        }
        let parsed =
            |lists: &[Result<_, String>]| lists.iter().cloned().collect::<Result<Vec<Vec<_>>, _>>().map_err(Usage);
        let (peers, except) = (parsed(&self.peers)?.concat(), parsed(&self.except)?.concat());
        let name = self.name.as_ref().map(|name| name.parse::<Name>()).transpose().map_err(Usage)?;
        Ok(FaultRequest { peers, except, name, ..self.request.clone() }.with_default_ports())
    }
}

/// A builder for a network partition between two or more groups of namespaces. Each namespace drops packets from the
/// other groups. Namespaces in no group keep full connectivity.
///
/// ```standalone_crate
/// # include!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kit/doctests.rs"));
/// # fn main() -> playdead::Result<()> {
/// # let _nodes = namespaces(&["doc-a", "doc-b"]);
/// use playdead::{Netns, Partition};
///
/// let (a, b) = (Netns::named("doc-a")?, Netns::named("doc-b")?);
/// let partition = Partition::new().group([&a]).group([&b]).inject()?;
/// partition.heal()?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default)]
pub struct Partition<'a> {
    groups: Vec<Vec<&'a Netns>>,
    one_way: bool,
    lease: Option<Duration>,
    name: Option<String>,
    flap: Option<Flap>,
    overrides: Overrides,
}

impl<'a> Partition<'a> {
    /// Creates a partition with no groups.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a group of namespaces that stay connected to each other. A namespace in several groups stays connected to
    /// all of them.
    #[must_use]
    pub fn group(mut self, group: impl IntoIterator<Item = &'a Netns>) -> Self {
        self.groups.push(group.into_iter().collect());
        self
    }

    /// Blocks only packets from later groups to earlier ones.
    #[must_use]
    pub fn one_way(self) -> Self {
        Self { one_way: true, ..self }
    }

    /// Makes the kernel end the partition after `lease` instead of when this process exits. Dropping the
    /// [`InjectedFault`] still heals it. [`inject`](Self::inject) rejects a lease under 1 ms with [`ErrorKind::Usage`].
    #[must_use]
    pub fn lease(self, lease: Duration) -> Self {
        Self { lease: Some(lease), ..self }
    }

    /// Sets the name in `playdead status`. By default it is derived from the groups.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Replaces faults that have the same name or overlap, unless they are held without a lease.
    #[must_use]
    pub fn replace(mut self) -> Self {
        self.overrides.replace = true;
        self
    }

    /// Allows the partition to cut the SSH connection from which this process was started.
    #[must_use]
    pub fn allow_lockout(mut self) -> Self {
        self.overrides.allow_lockout = true;
        self
    }

    /// Allows a container or pod that uses the host's network. The partition then affects the whole host.
    #[must_use]
    pub fn allow_host_network(mut self) -> Self {
        self.overrides.allow_host_network = true;
        self
    }

    /// Turns the partition on and off repeatedly. A [`lease`](Self::lease) then limits the total time.
    #[must_use]
    pub fn flap(self, flap: Flap) -> Self {
        Self { flap: Some(flap), ..self }
    }

    /// Injects the partition into all namespaces at the same time.
    ///
    /// # Errors
    /// Fails without changing anything if:
    ///
    /// - there are fewer than two distinct groups
    /// - a namespace has no address
    /// - the lease is under 1 ms ([`ErrorKind::Usage`])
    /// - the partition would cut the caller's SSH connection, unless [`allow_lockout`](Self::allow_lockout) is set
    /// - a container or pod has stopped, or uses the host's network without
    ///   [`allow_host_network`](Self::allow_host_network)
    /// - the caller lacks the required privileges
    pub fn inject(&self) -> Result<InjectedFault> {
        let mut lifetime = self.lease.map_or(Lifetime::Held, Lifetime::Lease);
        let flap = self.flap.map(|flap| flap.schedule(&mut lifetime)).transpose()?;
        InjectedFault::commit(self.plan(lifetime)?, flap)
    }

    fn plan(&self, lifetime: Lifetime) -> anyhow::Result<Approved> {
        let (mut nodes, mut targets, mut groups) = (Vec::<NodeFacts>::new(), Vec::new(), Vec::new());
        for group in &self.groups {
            let mut names = Vec::new();
            for netns in group {
                let target = netns.target()?;
                let mut node = inject::node_facts(&target.label, &target.ns)?;
                if let Some(known) = nodes.iter().find(|known| known.namespace == node.namespace) {
                    names.push(known.name.clone());
                    continue;
                }
                // `Netns::current` has the same label in every namespace.
                while nodes.iter().any(|known| known.name == node.name) {
                    node.name.push_str("-other");
                }
                names.push(node.name.clone());
                nodes.push(node);
                targets.push(target);
            }
            groups.push(names);
        }
        let names: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
        let partition = crate::fault::Partition::new(&names, &groups, self.one_way).map_err(Usage)?;
        let request = PartitionRequest {
            one_way: self.one_way,
            name: self.name.as_deref().map(str::parse).transpose().map_err(Usage)?,
            lifetime,
            overrides: self.overrides,
            ..PartitionRequest::of_groups(groups)
        };
        let targets: Vec<_> = targets.iter().map(Some).collect();
        inject::plan_partition(&request, &partition, &nodes, &targets, &mut Sockets::default())
    }
}

/// An active fault or partition. Healed when dropped: keep it in a variable (`let _ = …` drops it at once).
#[must_use = "the fault is healed when this is dropped"]
pub struct InjectedFault {
    fault: OwnedFault,
    is_healed: bool,
    notes: Vec<String>,
}

/// The traffic that a fault has matched so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counters {
    /// Traffic sent to the peers.
    pub to_peer: Traffic,
    /// Traffic sent by the peers.
    pub from_peer: Traffic,
}

/// Packet and byte counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct Traffic {
    /// Number of packets.
    pub packets: u64,
    /// Number of bytes, measured at the network layer.
    pub bytes: u64,
}

impl InjectedFault {
    fn commit(approved: Approved, flap: Option<FlapSchedule>) -> Result<Self> {
        let fault = OwnedFault::commit(approved, flap)?;
        Ok(Self { notes: fault.local().notes(), fault, is_healed: false })
    }

    /// Returns the name shown in `playdead status`.
    pub fn name(&self) -> String {
        self.fault.local().name().map(ToString::to_string).unwrap_or_default()
    }

    /// Returns one-line caveats, such as how the fault differs from the real failure in this environment.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Returns the traffic matched so far, summed over all namespaces.
    ///
    /// # Errors
    /// Fails if the fault was removed externally.
    pub fn counters(&self) -> Result<Counters> {
        Ok(Counters::new(self.fault.hits()?))
    }

    /// Returns the number of packets that a [slow](Fault::slow) fault has dropped, e.g. because its queue was full.
    /// Other kinds have no queue and return 0.
    pub fn dropped(&self) -> u64 {
        self.fault.local().dropped().map_or(0, Dropped::total)
    }

    /// Describes each container or pod that has restarted since the injection, and so no longer has the fault. One that
    /// has only stopped is not listed, because no traffic escapes the fault through it.
    pub fn early_ends(&self) -> Vec<String> {
        self.fault.early_ends()
    }

    /// Resets the lease so that it expires `lease` from now.
    ///
    /// # Errors
    /// Fails if the fault has no lease, flaps, has expired, has ended early or was removed. A lease under 1 ms is an
    /// [`ErrorKind::Usage`] error.
    pub fn renew(&self, lease: Duration) -> Result<()> {
        Ok(self.fault.renew(lease)?)
    }

    /// Heals the fault. Unlike dropping it, this reports errors.
    ///
    /// # Errors
    /// Fails if the kernel rejects the removal, or if flapping has failed. Also fails, after healing, if the fault has
    /// [ended early](Self::early_ends). Drop the fault instead if the test restarts a container on purpose.
    pub fn heal(mut self) -> Result<()> {
        self.is_healed = true;
        self.fault.heal()?;
        Ok(self.fault.require_no_early_end()?)
    }
}

impl Counters {
    pub(crate) fn new(hits: BothHits) -> Self {
        let traffic = |Hits { packets, bytes }| Traffic { packets, bytes };
        Self { to_peer: traffic(hits.to), from_peer: traffic(hits.from) }
    }
}

impl fmt::Debug for InjectedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InjectedFault({})", self.name())
    }
}

impl Drop for InjectedFault {
    fn drop(&mut self) {
        // If healing fails, the fault still ends when its netlink socket closes or its lease expires.
        if !self.is_healed {
            drop(self.fault.heal());
        }
    }
}
