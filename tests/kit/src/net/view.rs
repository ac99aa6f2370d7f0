//! What the client sees, and whether two views are the same.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use playdead::fault::symptoms::signature::Expect;
use playdead::fault::symptoms::verdict::{Check, Verdict, judge};
use playdead::probe::{Observation, Options, Outcome, Probe, Tcp, Watch, look};
use playdead::{Fault, InjectedFault};

use super::{At, Segment, targets};
use crate::DEADLINE;
use crate::counters::{matched_by_fault, syn_retransmits, without_retransmits};

/// How long a probe watches for silence. TCP retransmits data in this time, but not a SYN.
///
/// It also suffices for a reply from the peer's kernel, which does not wait for any process to be scheduled.
pub const BRIEF: Duration = Duration::from_millis(600);

/// The timeout of probes that must get an answer. It cannot be [`DEADLINE`]: open connections are watched for all of it,
/// and a UDP probe whose ICMP error was rate-limited waits a quarter of it before it sends again.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout of probes that expect an ICMP error. An IPv6 connect may report it only after the second retransmit.
pub const ICMP_TIMEOUT: Duration = Duration::from_millis(3500);

pub fn everything(timeout: Duration) -> Options {
    Options { timeout, probes: Probe::USUAL.to_vec(), ..Options::default() }
}

impl Segment {
    /// Opens, lets `event` happen, and looks from the client by every probe. Time zero is the event's beginning. A fault that
    /// `event` returns lasts until the end.
    pub fn watch<T>(&self, timeout: Duration, event: impl FnOnce() -> T) -> Vec<Observation> {
        let ns = self.netns(At::Client);
        let mut watch = Watch::open(&ns, &targets(), &everything(timeout)).unwrap();
        self.wait_until_accepted();
        watch.event();
        let _lasts = event();
        watch.finish().unwrap()
    }

    /// The same for a fault, which goes on. Time zero is when it is active.
    pub fn watch_fault(&self, timeout: Duration, at: At, fault: &Fault) -> (Vec<Observation>, InjectedFault) {
        let ns = self.netns(At::Client);
        let mut watch = Watch::open(&ns, &targets(), &everything(timeout)).unwrap();
        self.wait_until_accepted();
        let injected = self.inject(at, fault);
        watch.event();
        let seen = watch.finish().unwrap();
        let counters = injected.counters().unwrap();
        assert!(counters.to_peer.packets + counters.from_peer.packets > 0, "{fault:?} at {at:?} matched no packet");
        (seen, injected)
    }

    /// Looks by every probe that needs no open connection.
    pub fn look(&self, timeout: Duration, at: &[SocketAddr]) -> Vec<Observation> {
        look(&self.netns(At::Client), at, &Options { timeout, ..Options::default() }).unwrap()
    }

    /// Probes targets that must accept or refuse immediately, that is, in response to the first SYN.
    #[track_caller]
    pub fn probe_responsive(&self, targets: &[SocketAddr]) -> Vec<Observation> {
        let client = self.client();
        let connect = Options { timeout: DEADLINE, probes: vec![Probe::Connect], ..Options::default() };
        let mut datagrams = Options { timeout: ANSWER_TIMEOUT, ..Options::default() };
        datagrams.probes.retain(|probe| *probe != Probe::Connect);

        let mut seen = without_retransmits(&client, || look(&client, targets, &connect).unwrap());
        seen.extend(look(&client, targets, &datagrams).unwrap());
        seen
    }

    /// Probes targets that the fault in `at` affects, and asserts that the fault matched the probes.
    #[track_caller]
    pub fn probe_faulty(&self, at: At, targets: &[SocketAddr]) -> Vec<Observation> {
        matched_by_fault(&self.netns(at), || self.look(BRIEF, targets))
    }

    /// Asserts that the client reaches the peer over IPv4 and IPv6.
    #[track_caller]
    pub fn assert_alive(&self) {
        assert_met(Expect::Alive, &self.probe_responsive(&targets()));
    }

    /// Asserts that connects run into the kernel's own timeout: one SYN, a retransmit after 1 s, and 2 s of waiting.
    #[track_caller]
    pub fn assert_connects_time_out(&self, targets: [SocketAddr; 2]) {
        self.syn_retries(1);
        let client = self.client();
        let before = syn_retransmits(&client);
        let options = Options { timeout: DEADLINE, probes: vec![Probe::Connect], ..Options::default() };
        for connect in look(&client, &targets, &options).unwrap() {
            assert_eq!(connect.outcome, Outcome::errno("ETIMEDOUT"), "{connect:#?}");
            assert!(connect.took_ms >= 2950.0, "{connect:#?}");
        }
        assert_eq!(syn_retransmits(&client) - before, 2, "one retransmit per target");
    }

    /// Asserts that the first SYN of a connect is refused.
    #[track_caller]
    pub fn assert_connect_is_refused(&self, target: SocketAddr) {
        let result = without_retransmits(&self.client(), || self.try_connect(target));
        assert_eq!(result.map(drop).map_err(|error| error.kind()), Err(ErrorKind::ConnectionRefused), "{target}");
    }

    /// Asserts that the fault in `at` matches a connect and that the client gets no reply.
    #[track_caller]
    pub fn assert_connect_is_silent(&self, at: At, target: SocketAddr) {
        let connect = || self.client().run(|| TcpStream::connect_timeout(&target, BRIEF)).unwrap();
        let result = matched_by_fault(&self.netns(at), connect);
        assert_eq!(
            result.map(drop).map_err(|error| error.kind()),
            Err(ErrorKind::TimedOut),
            "{target}, fault at {at:?}"
        );
    }

    /// A connection from the client to the peer.
    pub fn connect(&self, target: SocketAddr) -> TcpStream {
        self.try_connect(target).unwrap_or_else(|error| panic!("{target}: {error}"))
    }

    /// The same, or why not.
    pub fn try_connect(&self, target: SocketAddr) -> std::io::Result<TcpStream> {
        self.netns(At::Client).run(|| TcpStream::connect_timeout(&target, DEADLINE)).unwrap()
    }

    /// A socket of the client for datagrams to the peer and from it.
    pub fn datagrams(&self, target: SocketAddr) -> UdpSocket {
        let any: SocketAddr = if target.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { "[::]:0".parse().unwrap() };
        let socket = self.netns(At::Client).run(|| UdpSocket::bind(any)).unwrap().unwrap();
        socket.connect(target).unwrap();
        socket
    }

    /// An open connection on which the peer sends a byte every millisecond.
    pub fn stream(&self, target: SocketAddr) -> TcpStream {
        let mut stream = self.connect(target);
        stream.write_all(b"STREAM").unwrap();
        stream.read_exact(&mut [0; 20]).unwrap();
        stream
    }
}

#[track_caller]
pub fn assert_met(expect: Expect, seen: &[Observation]) {
    let verdict = judge(expect, seen);
    assert!(verdict.met, "not {expect}: {}\n{seen:#?}", differing(&verdict));
}

/// One line a probe that saw something else.
fn differing(verdict: &Verdict) -> String {
    let line = |check: &Check| {
        let (target, probe, seen, allowed) = (check.target, check.probe, &check.seen, check.allowed.join(" or "));
        format!("{target} {probe}: {seen} instead of {allowed}; ")
    };
    verdict.differing().map(line).collect()
}

/// Met, and taken for no other kind.
#[track_caller]
pub fn assert_only(expect: Expect, seen: &[Observation]) {
    assert_met(expect, seen);
    let kinds = ["alive", "dead-host", "dead-process", "hush", "hung-process", "rebooted"];
    for other in kinds.iter().map(|kind| kind.parse().unwrap()).filter(|other| *other != expect) {
        assert!(!judge(other, seen).met, "also taken for {other}: {seen:#?}");
    }
}

pub fn by(seen: &[Observation], probe: Probe) -> impl Iterator<Item = &Observation> {
    seen.iter().filter(move |observation| observation.probe == probe)
}

/// Asserts that every probe had the same outcome and left its connection in the same state. If the peer responded, the
/// client must have retransmitted in both runs or in neither.
#[track_caller]
pub fn assert_alike(what: &str, simulated: &[Observation], real: &[Observation]) {
    assert_eq!(simulated.len(), real.len());
    for (simulated, real) in simulated.iter().zip(real) {
        let both = format!("{what}: simulated {simulated:#?}\nreal {real:#?}");
        assert_eq!((simulated.target, simulated.probe), (real.target, real.probe));
        assert_eq!(simulated.outcome, real.outcome, "{both}");
        // Without a response, retransmits depend on how long the probe happened to watch.
        let responded = !matches!(real.outcome, Outcome::Silence | Outcome::Unacknowledged);
        let state = |tcp: &Tcp| (tcp.state, tcp.unacked > 0, responded && tcp.retransmits > 0);
        assert_eq!(simulated.tcp.as_ref().map(state), real.tcp.as_ref().map(state), "{both}");
    }
}
