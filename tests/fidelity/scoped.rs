//! The two client processes of a scoped row. The fault is limited to the first, which runs the probes. The second uses
//! the same port of the same server, and must not notice the fault.
//!
//! A scope covers all threads and descendants of a process, so these probes cannot run in the test's own process.

use std::io::{ErrorKind, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpStream, UdpSocket};
use std::ops::Range;
use std::time::{Duration, Instant};

use playdead::linux::netns::NetNs;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use socket2::{Domain, Socket, Type};
use testkit::cli::playdead;
use testkit::net::At;
use testkit::{concurrently, eventually, receive};

use crate::bystanders::{self, Bystander};
use crate::cell::Check;
use crate::pace;
use crate::peer::{Process, Role};
use crate::places::{Family, Location, Rig};
use crate::probes::{Probe, Results};
use crate::record::{Record, Seen, since_1970};

/// The source ports of the second client's open connections. They are below the ephemeral range, so that the probes'
/// captures can skip them. One fixed port would not do: playdead finds a peer's namespace by the addresses and ports of a
/// connection, and concurrent rigs have the same addresses.
pub(crate) const SECOND_CLIENT_PORTS: Range<u16> = 3000..32768;
/// What the second client reports without a failure.
const UNAFFECTED: &str =
    "open connection answered, new connection answered, open UDP socket answered, new UDP socket answered";

/// A request to the first client.
#[derive(Serialize, Deserialize)]
enum Step {
    Open(Vec<Probe>, Duration),
    Event,
    /// With the time since 1970 at which the event was complete.
    Finish(Duration),
}

/// The test's handle to both processes.
pub(crate) struct Clients {
    pub(crate) first: Process,
    pub(crate) second: Process,
    /// Declared last, so that it is dropped after the processes have exited.
    _sweep: Sweep,
}

/// Heals a namespace when dropped. A scope's cgroup outlives its process and the namespace, and `heal` removes it.
struct Sweep(String);

impl Drop for Sweep {
    fn drop(&mut self) {
        let _ = playdead().args(["heal", "--netns", &self.0, "--no-require-hits"]).output();
    }
}

impl Clients {
    /// Starts both, and asserts that the server answers the second client.
    pub(crate) fn start(rig: &Rig) -> Self {
        let ns = rig.segment.name(At::Client);
        let [first, second] =
            [Role::FirstClient, Role::SecondClient].map(|role| Process::start(&ns, role(rig.location)));
        let clients = Self { first, second, _sweep: Sweep(ns) };
        eventually("the server answers the second client", || {
            let record = clients.observe_second();
            if record.values().all(|seen| seen.outcome == UNAFFECTED) { Ok(()) } else { Err(format!("{record:?}")) }
        });
        clients
    }

    pub(crate) fn open(&self, probes: &[Probe], timeout: Duration) {
        self.run(&Step::Open(probes.to_vec(), timeout));
    }

    pub(crate) fn event(&self) {
        self.run(&Step::Event);
    }

    pub(crate) fn finish(&self, clock: Duration) -> Results {
        self.run(&Step::Finish(clock))
    }

    fn run(&self, step: &Step) -> Results {
        query(&self.first, step)
    }

    pub(crate) fn observe_second(&self) -> Record {
        let outcomes: Vec<String> = query(&self.second, &());
        let keys = Family::ALL.map(|family| (family, Check::Bystander(Bystander::Client)));
        keys.into_iter().zip(outcomes.into_iter().map(|outcome| Seen { outcome, ..Seen::default() })).collect()
    }
}

fn query<T: DeserializeOwned>(process: &Process, request: &impl Serialize) -> T {
    serde_json::from_str(&process.query(&serde_json::to_string(request).unwrap())).unwrap()
}

/// The first client's handler for [`Step`]s. Only the reply to the last step has results.
pub(crate) fn first_client(ns: &NetNs, location: Location) -> impl FnMut(&str) -> String {
    let (mut open, mut zero) = (Vec::new(), Instant::now());
    move |step| {
        let mut results = Results::new();
        match serde_json::from_str(step).unwrap() {
            Step::Open(probes, timeout) => {
                open.extend(probes.into_iter().map(|probe| (probe, probe.open_plain(location, ns, timeout))));
            }
            Step::Event => {
                for (_, open) in &mut open {
                    open.event();
                }
                zero = Instant::now();
            }
            Step::Finish(clock) => {
                let happened = Instant::now().checked_sub(since_1970().saturating_sub(clock)).unwrap();
                results = concurrently(open.drain(..), |(probe, open)| (probe, open.finish(None, zero, happened)));
            }
        }
        serde_json::to_string(&results).unwrap()
    }
}

/// Opens the second client's sockets, and returns its handler. Each query uses them and new ones, in both families.
pub(crate) fn second_client(location: Location) -> impl FnMut(&str) -> String {
    let targets = location.targets(bystanders::shared_port());
    let sockets = targets.map(|target| (target, connect_from_reserved_port(target), connect_udp(target)));
    move |_| {
        let outcomes = concurrently(&sockets, |(target, stream, socket)| {
            let attempts: [(&str, &(dyn Fn() -> Reply + Sync)); 4] = [
                ("open connection", &|| request(stream)),
                ("new connection", &|| request_on_new_connection(*target)),
                ("open UDP socket", &|| send_datagram(socket)),
                ("new UDP socket", &|| send_datagram(&connect_udp(*target))),
            ];
            concurrently(attempts, |(name, attempt)| format!("{name} {}", describe(attempt()))).join(", ")
        });
        serde_json::to_string(&outcomes).unwrap()
    }
}

/// The length of a reply, which is 0 at EOF.
type Reply = Result<usize, ErrorKind>;

fn describe(reply: Reply) -> String {
    match reply {
        Ok(0) => "closed".to_owned(),
        Ok(_) => "answered".to_owned(),
        Err(ErrorKind::WouldBlock | ErrorKind::TimedOut) => "silent".to_owned(),
        Err(error) => format!("{error:?}"),
    }
}

fn timeout() -> Duration {
    bystanders::TIMEOUT + pace::longer()
}

fn request(mut stream: &TcpStream) -> Reply {
    stream.write_all(b"?").map_err(|error| error.kind())?;
    receive(stream, timeout())
}

fn request_on_new_connection(target: SocketAddr) -> Reply {
    let stream = TcpStream::connect_timeout(&target, timeout()).map_err(|error| error.kind())?;
    let length = request(&stream)?;
    // Waits for the server's FIN, which could otherwise appear in a probe's capture.
    let _ = stream.shutdown(Shutdown::Write);
    receive(&stream, timeout()).map(|_| length)
}

fn send_datagram(socket: &UdpSocket) -> Reply {
    socket.send(b"?").and_then(|_| socket.recv(&mut [0; 16])).map_err(|error| error.kind())
}

fn any_address(target: SocketAddr) -> IpAddr {
    if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

fn connect_udp(target: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind((any_address(target), 0)).unwrap();
    socket.set_read_timeout(Some(timeout())).unwrap();
    socket.connect(target).unwrap();
    socket
}

fn connect_from_reserved_port(target: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::for_address(target), Type::STREAM, None).unwrap();
    socket.set_reuse_address(true).unwrap();
    socket.bind(&SocketAddr::new(any_address(target), fastrand::u16(SECOND_CLIENT_PORTS)).into()).unwrap();
    socket.connect(&target.into()).unwrap();
    socket.into()
}
