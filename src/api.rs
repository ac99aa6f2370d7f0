//! Faults for test suites: see the examples of [`Fault`] and [`Partition`].

use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ipnet::IpNet;

use crate::error::{Missing, Usage, is_of};
use crate::fault::observation::Observation;
use crate::fault::{
    Code, Connections, Direction, FaultRequest, Kind, Lifetime, Loss, LossScope, Name, OpenConnections, PeerSpec,
    Ports, Proto,
};
use crate::inject::{self, InjectedFault as Written, NetnsTarget};
use crate::linux::netns::NetNs;
use crate::probe;

/// Why something could not be done. Its text is one line: what, where, and what to do.
pub struct Error(pub(crate) anyhow::Error);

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
pub struct Netns {
    label: String,
    ns: NetNs,
}

impl Netns {
    /// That of the calling thread.
    ///
    /// # Errors
    /// When `/proc` is not mounted.
    pub fn current() -> Result<Self> {
        Ok(Self { label: "here".into(), ns: NetNs::current()? })
    }

    /// The one that `ip netns` calls so.
    ///
    /// # Errors
    /// When there is none of that name, or it may not be opened.
    pub fn named(name: &str) -> Result<Self> {
        Ok(Self { label: name.into(), ns: NetNs::named(name)? })
    }

    /// That of a running process, a container's for example.
    ///
    /// # Errors
    /// When there is no such process, or its namespace may not be opened.
    pub fn of_process(pid: u32) -> Result<Self> {
        Ok(Self { label: format!("pid {pid}"), ns: NetNs::of_pid(pid)? })
    }

    /// The one behind a file such as `/proc/PID/ns/net`.
    ///
    /// # Errors
    /// When the file does not stand for a network namespace.
    pub fn at(path: &Path) -> Result<Self> {
        Ok(Self { label: path.display().to_string(), ns: NetNs::open(path)? })
    }

    /// Runs `f` on a thread inside the namespace. Sockets that it opens and processes that it starts stay inside; the calling
    /// thread does not change its namespace.
    ///
    /// # Errors
    /// When the namespace may not be entered: that takes `CAP_SYS_ADMIN`, unless it is the current one.
    pub fn run<T: Send>(&self, f: impl FnOnce() -> T + Send) -> Result<T> {
        Ok(self.ns.run(f)?)
    }

    /// Looks at a peer from inside as a client does: by a TCP connection with an HTTP request, UDP, and ping. `timeout`: how
    /// long each may wait.
    ///
    /// # Errors
    /// Only when the probes cannot be made. What the peer does is in the observations.
    pub fn probe(&self, peer: SocketAddr, timeout: Duration) -> Result<Vec<Observation>> {
        let options = probe::Options { timeout, ..probe::Options::default() };
        Ok(probe::look(&self.ns, &[peer], &options)?)
    }

    fn target(&self) -> Result<NetnsTarget> {
        Ok(NetnsTarget { label: self.label.clone(), ns: self.ns.try_clone()? })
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

    /// `percent` of the packets are lost, in each direction: 0.01 to 100.
    pub fn lossy(peer: impl Display, percent: f64) -> Self {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "bounded before")]
        let per_myriad = (percent * 100.0).round().clamp(1.0, 10_000.0) as u32;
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

    /// Makes it active.
    ///
    /// # Errors
    /// A peer that is no address and no known name, a different fault of the same name, or missing rights (`CAP_NET_ADMIN`).
    /// Nothing is changed then.
    pub fn inject(&self, netns: &Netns) -> Result<InjectedFault> {
        let request = self.request()?;
        let target = netns.target()?;
        let nft = inject::open_socket(&target)?;
        let peers =
            request.peers.iter().map(|peer| inject::look_up(&netns.ns, peer)).collect::<anyhow::Result<Vec<_>>>()?;
        let plan = inject::plan(target, &request, peers.concat(), Some(&nft))?;
        Ok(InjectedFault::make(vec![(plan, nft)], request.replace)?)
    }

    fn request(&self) -> anyhow::Result<FaultRequest> {
        let peers = self.peers.iter().map(|peer| peer.parse::<PeerSpec>()).collect::<Result<_, _>>().map_err(Usage)?;
        let name = self.name.as_ref().map(|name| name.parse::<Name>()).transpose().map_err(Usage)?;
        let request = FaultRequest { peers, name, ..self.request.clone() };
        request.check().map_err(Usage)?;
        Ok(request)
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

    /// Cuts them off from each other, all at the same moment.
    ///
    /// # Errors
    /// Fewer than two groups that differ, a namespace without an address, or missing rights. Nothing is changed then.
    pub fn inject(&self) -> Result<InjectedFault> {
        let mut all: Vec<(String, &Netns)> = Vec::new();
        let mut groups = Vec::new();
        for group in &self.groups {
            let mut names = Vec::new();
            for netns in group {
                let id = netns.ns.id()?;
                let known = all.iter().find(|(_, other)| other.ns.id().is_ok_and(|other| other == id));
                let name = if let Some((name, _)) = known {
                    name.clone()
                } else {
                    // Two threads in different namespaces both have a current one.
                    let mut name = netns.label.clone();
                    while all.iter().any(|(other, _)| *other == name) {
                        name.push_str("-other");
                    }
                    all.push((name.clone(), netns));
                    name
                };
                names.push(name);
            }
            groups.push(names);
        }
        let names: Vec<_> = all.iter().map(|(name, _)| name.clone()).collect();
        let partition = crate::fault::Partition::new(&names, &groups, self.one_way).map_err(Self::usage)?;
        let lifetime = self.lease.map_or(Lifetime::Held, Lifetime::Lease);
        let addresses =
            all.iter().map(|(_, netns)| inject::addresses(&netns.ns)).collect::<anyhow::Result<Vec<_>>>()?;
        let own = all.iter().zip(&addresses).map(|((_, netns), own)| (Some(&netns.ns), &**own));
        let link_local = inject::link_local_targets(own)?;
        let mut plans = Vec::new();
        for (name, unheard) in partition.blocked_senders() {
            let number = |name: &str| names.iter().position(|other| other == name);
            let Some((_, netns)) = number(name).map(|number| &all[number]) else { continue };
            let mut peers = Vec::new();
            for other in unheard.into_iter().filter_map(number) {
                if addresses[other].is_empty() {
                    let name = &names[other];
                    return Err(Self::usage(format!("{name} has no address by which others could reach it")));
                }
                peers.extend(inject::node_targets(&names[other], &addresses[other])?);
                peers.extend(link_local[other].iter().cloned());
            }
            let target = netns.target()?;
            let nft = inject::open_socket(&target)?;
            plans.push((inject::plan_share(target, peers, lifetime, &nft)?, nft));
        }
        inject::name_shares(&mut plans, None, &partition);
        Ok(InjectedFault::make(plans, false)?)
    }

    fn usage(why: String) -> Error {
        anyhow::Error::from(Usage(why)).into()
    }
}

/// An active fault or partition. Healed when dropped: keep it in a variable (`let _ = …` drops it at once).
#[must_use = "the fault is healed when this is dropped"]
pub struct InjectedFault {
    written: Vec<Written>,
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
    pub(crate) fn make(plans: inject::FaultPlans, replace: bool) -> anyhow::Result<Self> {
        Ok(Self::of(inject::inject(plans, replace)?.written))
    }

    pub(crate) fn of(written: Vec<Written>) -> Self {
        let notes = written.iter().flat_map(Written::notes).collect();
        Self { written, notes }
    }

    /// The packets to its peers and from them; `None` if somebody else has removed it.
    pub(crate) fn packets(&self) -> anyhow::Result<Option<[u64; 2]>> {
        self.written.iter().try_fold(None, |all, one| Ok(inject::sum(all, one.packets()?)))
    }

    /// Ends it, unless the kernel is to do that.
    pub(crate) fn leave(mut self) {
        self.written.retain(|one| one.planned.fault.lifetime == Lifetime::Held);
    }

    /// Heals it, and gives the packets that it met.
    pub(crate) fn release(mut self) -> anyhow::Result<Option<[u64; 2]>> {
        let written = std::mem::take(&mut self.written);
        inject::lift(&written).into_iter().try_fold(None, |all, one| Ok(inject::sum(all, one?)))
    }

    /// Handles on the namespaces that it is in.
    pub(crate) fn places(&self) -> anyhow::Result<Vec<NetnsTarget>> {
        self.written.iter().map(|one| one.planned.place.try_clone()).collect()
    }

    /// Its name in `playdead status`.
    pub fn name(&self) -> String {
        self.written.first().map(|one| one.planned.fault.name.to_string()).unwrap_or_default()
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
        let mut all = Counters::default();
        for one in &self.written {
            let Some([to, from]) = one.hits()? else {
                return Err(anyhow::anyhow!("{} was removed by somebody else", self.name()).into());
            };
            all.to_peer.add(to);
            all.from_peer.add(from);
        }
        Ok(all)
    }

    /// Lets a fault with a lease last for this time from now on.
    ///
    /// # Errors
    /// When it has no lease, has expired, or was removed.
    pub fn renew(&self, lease: Duration) -> Result<()> {
        let name =
            self.written.first().map(|one| &one.planned.fault.name).ok_or_else(|| anyhow::anyhow!("no fault"))?;
        let found = inject::Survey::of(self.places()?.into_iter().map(Ok), false).check()?;
        let renewed = inject::renew(&found, name, lease)?;
        if renewed.len() < self.written.len() {
            return Err(anyhow::anyhow!("{name} was removed by somebody else").into());
        }
        Ok(())
    }

    /// Ends it. Dropping it does the same, but cannot tell of an error.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn heal(self) -> Result<()> {
        Ok(self.release().map(drop)?)
    }
}

impl Traffic {
    fn add(&mut self, hits: inject::Hits) {
        self.packets += hits.packets;
        self.bytes += hits.bytes;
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
        drop(inject::lift(&self.written));
    }
}
