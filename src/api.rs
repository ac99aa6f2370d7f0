//! Faults for test suites: see the examples of [`Fault`] and [`Partition`].

use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ipnet::IpNet;

use crate::error::{Missing, Usage, is_of};
use crate::fault::observation::Observation;
use crate::fault::shares::NodeFacts;
use crate::fault::{
    Code, Connections, Direction, FaultRequest, Kind, Lifetime, Loss, LossScope, Name, OpenConnections, Overrides,
    PartitionRequest, PeerSpec, Ports, Proto,
};
use crate::inject::{self, Approved, BothHits, Hits, LocalFault, NetnsTarget, PlanOptions, Selector, Sockets};
use crate::linux::netns::NetNs;
use crate::probe;

/// Why something could not be done. Its text is one line: what, where, and what to do.
pub struct Error(anyhow::Error);

/// What an [`Error`] asks of the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request makes no sense.
    Usage,
    /// Rights or a part of the kernel are missing.
    Missing,
    /// It was tried, and failed.
    Failed,
}

impl Error {
    /// What it asks of the caller.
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

/// The result of a call of this library.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A network namespace in which faults are made. It stays usable after its name or its last process has gone.
#[derive(Debug)]
pub struct Netns(NetnsTarget);

impl Netns {
    /// That of the calling thread.
    ///
    /// # Errors
    /// When `/proc` is not mounted.
    pub fn current() -> Result<Self> {
        Ok(Self(Selector::Here.open()?))
    }

    /// The one that `ip netns` calls so.
    ///
    /// # Errors
    /// When there is none of that name, or it may not be opened.
    pub fn named(name: &str) -> Result<Self> {
        Ok(Self(NetnsTarget::named(name)?))
    }

    /// That of a running process, a container's for example.
    ///
    /// # Errors
    /// When there is no such process, or its namespace may not be opened.
    pub fn of_process(pid: u32) -> Result<Self> {
        Ok(Self(Selector::Pid(pid).open()?))
    }

    /// The one behind a file such as `/proc/PID/ns/net`.
    ///
    /// # Errors
    /// When the file does not stand for a network namespace.
    pub fn at(path: &Path) -> Result<Self> {
        Ok(Self(NetnsTarget::new(Selector::NetNs(path.display().to_string()), NetNs::open(path)?)))
    }

    /// Runs `f` on a thread inside the namespace. Sockets that it opens and processes that it starts stay inside; the calling
    /// thread does not change its namespace.
    ///
    /// # Errors
    /// When the namespace may not be entered: that takes `CAP_SYS_ADMIN`, unless it is the current one.
    pub fn run<T: Send>(&self, f: impl FnOnce() -> T + Send) -> Result<T> {
        Ok(self.0.ns.run(f)?)
    }

    /// Looks at a peer from inside as a client does: by a TCP connection with an HTTP request, UDP, and ping. `timeout`: how
    /// long each may wait.
    ///
    /// # Errors
    /// Only when the probes cannot be made. What the peer does is in the observations.
    pub fn probe(&self, peer: SocketAddr, timeout: Duration) -> Result<Vec<Observation>> {
        let options = probe::Options { timeout, ..probe::Options::default() };
        Ok(probe::look(&self.0.ns, &[peer], &options)?)
    }
}

/// A failure of a peer, to be made in a network namespace: everybody who talks to the peer from there or through there
/// sees it.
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
/// drop(fault); // healed, also when an assertion panics
/// # Ok(())
/// # }
/// ```
///
/// Without [`lease`](Self::lease) the kernel removes the fault when this process ends, however it ends.
#[derive(Debug, Clone)]
pub struct Fault {
    /// All but the peers and the name, which are read when the fault is made.
    request: FaultRequest,
    peers: Vec<String>,
    name: Option<String>,
}

impl Fault {
    /// All traffic to and from the peer is dropped, ARP and neighbour discovery too, as if it had lost its power. `peer`, here
    /// and below: `ADDR`, `ADDR/PREFIX`, `ADDR:PORT`, `[ADDR6]:PORT` or `NAME:PORT`.
    pub fn dead_host(peer: impl Display) -> Self {
        Self::new(Kind::DeadHost, peer)
    }

    /// TCP is refused by RST, UDP by an ICMP error, and open connections end as by `kill -9`. The peer needs a port.
    pub fn dead_process(peer: impl Display) -> Self {
        Self::new(Kind::DeadProcess(OpenConnections::Fin), peer)
    }

    /// Connections are accepted and data is acknowledged, but nothing answers. The peer needs a port.
    pub fn hung_process(peer: impl Display) -> Self {
        Self::new(Kind::HungProcess(None), peer)
    }

    /// A router answers every packet with "host unreachable".
    pub fn unreachable(peer: impl Display) -> Self {
        Self::new(Kind::Unreachable(Code::Host), peer)
    }

    /// Open connections are reset when they send; new ones work.
    pub fn rebooted(peer: impl Display) -> Self {
        Self::new(Kind::Rebooted, peer)
    }

    /// Drops `percent` of the packets in each direction. [`inject`](Self::inject) rejects a value outside 0.01 to 100.
    pub fn lossy(peer: impl Display, percent: f64) -> Self {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
        let per_myriad = if (0.01..=100.0).contains(&percent) { (percent * 100.0).round() as u32 } else { 0 };
        Self::new(Kind::Lossy(Loss { per_myriad, scope: LossScope::Packet }), peer)
    }

    /// Any kind, with its options.
    pub fn new(kind: Kind, peer: impl Display) -> Self {
        let request = FaultRequest { lifetime: Lifetime::Held, ..FaultRequest::new(kind, Vec::new()) };
        Self { request, peers: vec![peer.to_string()], name: None }
    }

    /// One more peer.
    #[must_use]
    pub fn and(mut self, peer: impl Display) -> Self {
        self.peers.push(peer.to_string());
        self
    }

    /// Only traffic between the peers and this other end.
    #[must_use]
    pub fn with(mut self, other: IpNet) -> Self {
        self.request.with.push(other);
        self
    }

    /// Only packets to the peer, or only those from it.
    #[must_use]
    pub fn direction(mut self, direction: Direction) -> Self {
        self.request.direction = direction;
        self
    }

    /// Only this protocol.
    #[must_use]
    pub fn proto(mut self, proto: Proto) -> Self {
        self.request.proto = proto;
        self
    }

    /// Only TCP connections that are open now, or only those that are opened later.
    #[must_use]
    pub fn connections(mut self, connections: Connections) -> Self {
        self.request.connections = connections;
        self
    }

    /// A port of others to which the process connects itself. Without any: the port on which it listens.
    #[must_use]
    pub fn connects_to(mut self, port: u16) -> Self {
        self.request.connects_to.get_or_insert_default().push(Ports { first: port, last: port });
        self
    }

    /// Its name in `playdead status`; without one it is made of the kind and the peers.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// The kernel ends the fault after this time, and not with this process.
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Self {
        self.request.lifetime = Lifetime::Lease(lease);
        self
    }

    /// Replaces faults of the same name, and those that are about some of the same packets.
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

    /// Makes it active.
    ///
    /// # Errors
    /// A peer that is no address and no known name, a different fault of the same name, or missing rights (`CAP_NET_ADMIN`).
    /// Nothing is changed then.
    pub fn inject(&self, netns: &Netns) -> Result<InjectedFault> {
        let (request, targets) = (self.request()?, vec![netns.0.try_clone()?]);
        let resolve = |target: &NetnsTarget, peer: &PeerSpec| inject::look_up(&target.ns, peer);
        let approved = inject::plan_fault(targets, &request, PlanOptions::default(), &mut Sockets::default(), resolve)?;
        InjectedFault::commit(approved)
    }

    fn request(&self) -> anyhow::Result<FaultRequest> {
        let peers = self.peers.iter().map(|peer| peer.parse::<PeerSpec>()).collect::<Result<_, _>>().map_err(Usage)?;
        let name = self.name.as_ref().map(|name| name.parse::<Name>()).transpose().map_err(Usage)?;
        Ok(FaultRequest { peers, name, ..self.request.clone() })
    }
}

/// Namespaces that no longer hear each other: every namespace drops what comes from those of other groups. It takes two groups
/// at least. Namespaces in no group still hear all, and are heard.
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
    overrides: Overrides,
}

impl<'a> Partition<'a> {
    /// Nobody is cut off yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Namespaces that go on hearing each other. One that is in several groups hears all of them.
    #[must_use]
    pub fn group(mut self, group: impl IntoIterator<Item = &'a Netns>) -> Self {
        self.groups.push(group.into_iter().collect());
        self
    }

    /// An earlier group hears nothing of the later ones, but what it says still arrives.
    #[must_use]
    pub fn one_way(self) -> Self {
        Self { one_way: true, ..self }
    }

    /// The kernel ends the partition after this time, and not with this process.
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

    /// Cuts them off from each other, all at the same moment.
    ///
    /// # Errors
    /// Fewer than two groups that differ, a namespace without an address, or missing rights. Nothing is changed then.
    pub fn inject(&self) -> Result<InjectedFault> {
        InjectedFault::commit(self.plan()?)
    }

    fn plan(&self) -> anyhow::Result<Approved> {
        let (mut nodes, mut targets, mut groups) = (Vec::<NodeFacts>::new(), Vec::new(), Vec::new());
        for group in &self.groups {
            let mut names = Vec::new();
            for Netns(target) in group {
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
                targets.push(Some(target));
            }
            groups.push(names);
        }
        let names: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
        let partition = crate::fault::Partition::new(&names, &groups, self.one_way).map_err(Usage)?;
        let request = PartitionRequest {
            one_way: self.one_way,
            name: self.name.as_deref().map(str::parse).transpose().map_err(Usage)?,
            lifetime: self.lease.map_or(Lifetime::Held, Lifetime::Lease),
            overrides: self.overrides,
            ..PartitionRequest::of_groups(groups)
        };
        inject::plan_partition(&request, &partition, &nodes, &targets, &mut Sockets::default())
    }
}

/// An active fault or partition. Healed when dropped: keep it in a variable (`let _ = …` drops it at once).
#[must_use = "the fault is healed when this is dropped"]
pub struct InjectedFault {
    fault: LocalFault,
    notes: Vec<String>,
}

/// What a fault met so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counters {
    /// On its way to the peers.
    pub to_peer: Traffic,
    /// On its way from the peers.
    pub from_peer: Traffic,
}

/// Packets, and their bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct Traffic {
    /// How many packets.
    pub packets: u64,
    /// Their bytes on the network layer.
    pub bytes: u64,
}

impl InjectedFault {
    fn commit(approved: Approved) -> Result<Self> {
        let fault = inject::commit(approved)?;
        Ok(Self { notes: fault.notes(), fault })
    }

    /// Its name in `playdead status`.
    pub fn name(&self) -> String {
        self.fault.name().map(ToString::to_string).unwrap_or_default()
    }

    /// In what it differs from the real failure here, and what else is worth knowing; a line each.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// What it met so far, in all namespaces together.
    ///
    /// # Errors
    /// When somebody else has removed it.
    pub fn counters(&self) -> Result<Counters> {
        Ok(Counters::new(self.fault.hits()?))
    }

    /// Lets a fault with a lease last for this time from now on.
    ///
    /// # Errors
    /// When it has no lease, has expired, or was removed.
    pub fn renew(&self, lease: Duration) -> Result<()> {
        Ok(self.fault.renew(lease)?)
    }

    /// Ends it. Dropping it does the same, but cannot tell of an error.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn heal(mut self) -> Result<()> {
        let healed = self.fault.heal();
        self.fault.parts.clear();
        Ok(healed.into_iter().try_for_each(|part| part.map(drop))?)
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
        // What cannot be removed goes with its socket, or with its lease.
        drop(self.fault.heal());
    }
}
