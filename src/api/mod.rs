//! The library API for test suites. See [`Fault`] and [`Partition`] for examples.

mod flap;
mod injected;
mod netns;
mod partition;
mod scope;
mod slow;
mod watcher;

use std::fmt::{self, Display};
use std::time::Duration;

use ipnet::IpNet;

pub use self::flap::Flap;
pub use self::injected::{Counters, FaultOutcome, InjectedFault, Traffic};
pub use self::netns::Netns;
pub use self::partition::Partition;
pub use self::scope::Scope;
pub use self::slow::SlowLink;
use crate::error::{Missing, Usage, is_of};
use crate::fault::{
    Code, Connections, Direction, FaultRequest, Kind, Lifetime, Loss, LossScope, Name, OpenConnections, PeerSpec,
    Ports, Proto, ResolvedRequest, parse_peers,
};
use crate::inject::{self, NetnsTarget, Sockets};

/// An error from this library. It displays as one line: what failed, where, and how to fix it.
#[derive(derive_more::Display)]
#[display("{_0:#}")]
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
        if is_of::<Usage>(&self.0) {
            ErrorKind::Usage
        } else if is_of::<Missing>(&self.0) {
            ErrorKind::Missing
        } else {
            ErrorKind::Failed
        }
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

/// The peer that stands for the targeted container, pod, process or namespace, so that all of its clients are
/// affected. A process fault covers all ports that it listens on. For one port, use a peer such as `":5432"`.
///
/// ```no_run
/// # fn main() -> playdead::Result<()> {
/// use playdead::{Fault, Itself, Netns};
///
/// let fault = Fault::dead_host(Itself).inject(&Netns::of_container("db")?)?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, derive_more::Display)]
#[display("<itself>")] // No host can have this name.
pub struct Itself;

fn parse_peer(peer: &impl Display) -> Result<Vec<PeerSpec>, String> {
    let text = peer.to_string();
    if text == Itself.to_string() { Ok(vec![PeerSpec::itself()]) } else { parse_peers(&text) }
}

/// A builder for a simulated peer failure. The fault affects every client whose traffic to the peer starts in or passes
/// through the namespace where it is injected, unless it has a [`scope`](Self::scope).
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
    allows_no_hits: bool,
    /// An invalid option.
    error: Option<String>,
}

impl Fault {
    /// Drops all traffic to and from the peer, including ARP and neighbour discovery, as if it had lost power.
    ///
    /// In every constructor, `peer` is `ADDR`, `ADDR/PREFIX`, `ADDR:PORT`, `[ADDR6]:PORT`, `NAME:PORT`, a URL such as
    /// `postgres://app@db1/app`, or a comma-separated list of these. `0.0.0.0/0:PORT` and `[::/0]:PORT` select a
    /// port on every host. `:PORT` selects a port of the target, and [`Itself`] a whole container, pod or process.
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
        Self { error: shape.clone().err(), ..Self::new(Kind::Slow(shape.unwrap_or_default()), peer) }
    }

    /// Creates a fault of any [`Kind`], for options that the other constructors do not expose.
    pub fn new(kind: Kind, peer: impl Display) -> Self {
        let request = FaultRequest { lifetime: Lifetime::Held, ..FaultRequest::new(kind, Vec::new()) };
        Self {
            request,
            peers: vec![parse_peer(&peer)],
            except: Vec::new(),
            name: None,
            flap: None,
            allows_no_hits: false,
            error: None,
        }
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
        self.request.with.push(other.into());
        self
    }

    /// Spares traffic that has `address` at either end. It is an address, prefix or host name with an optional port or
    /// port range, or a comma-separated list of these. Repeat the call to add more.
    #[must_use]
    pub fn except(mut self, address: impl Display) -> Self {
        self.except.push(parse_peers(&address.to_string()));
        self
    }

    /// Limits the fault to one program. A process moves to a new cgroup beneath its own until the fault is healed.
    ///
    /// [`inject`](Self::inject) fails with [`ErrorKind::Missing`] without Linux 5.13 or a writable cgroup v2 hierarchy.
    #[must_use]
    pub fn scope(mut self, Scope(scope): Scope) -> Self {
        match scope {
            Ok(scope) => self.request.scope = Some(scope),
            Err(error) => self.error = Some(error),
        }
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
        self.request.connects_to.get_or_insert_default().push(Ports::single(port));
        self
    }

    /// Sets the name in `playdead status`. By default it is derived from the kind and the peers, with a suffix such as
    /// `-2` if another holder has that name.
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

    /// Replaces faults that have the same name or match some of the same packets, unless they are held through this
    /// library.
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

    /// Sets whether the fault must last and have hits, which is the default. See [`InjectedFault`].
    /// `PLAYDEAD_STRICT=1` in the environment overrides `false`.
    #[must_use]
    pub fn require_hits(self, require_hits: bool) -> Self {
        Self { allows_no_hits: !require_hits, ..self }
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
        let mut request = self.request()?;
        let targets = [netns.target()?];
        let flap = self.flap.map(|flap| flap.schedule(&mut request.lifetime)).transpose()?;
        let options = InjectedFault::options(self.allows_no_hits, flap)?;
        let request = ResolvedRequest::without_nodes(request);
        let resolve = |target: &NetnsTarget, peer: &PeerSpec| inject::look_up(&target.ns, peer);
        let approved = inject::plan_fault(&targets, &request, options, &mut Sockets::default(), &resolve)?;
        InjectedFault::commit(approved, flap, Vec::new())
    }

    fn request(&self) -> anyhow::Result<FaultRequest> {
        if let Some(error) = &self.error {
            return Err(Usage(error.clone()).into());
        }
        let parsed =
            |lists: &[Result<_, String>]| lists.iter().cloned().collect::<Result<Vec<Vec<_>>, _>>().map_err(Usage);
        let peers = parsed(&self.peers)?.concat();
        let except = parsed(&self.except)?.concat();
        let name = self.name.as_ref().map(|name| name.parse::<Name>()).transpose().map_err(Usage)?;
        Ok(FaultRequest { peers: peers.into(), except, name, ..self.request.clone() }.with_default_ports())
    }
}
