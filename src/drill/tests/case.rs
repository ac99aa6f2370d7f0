//! Builds the evidence of a round.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use crate::drill::etcd::Recording;
use crate::drill::evidence::{Activity, Assume, Evidence, FaultHistory, Observed, Pace, Trace};
use crate::drill::options::{DrillKind, Limits};
use crate::fault::{Contact, Proto};
use crate::id::{Inode, ProcessId};
use crate::inject::{Exchange, FaultEvidence, Flow, PeerConnection, Sample};
use crate::linux::netlink::sockets::{Socket, TcpState, TcpTimer};
use crate::record::{RoundReport, RoundResult};

pub(super) const END: u64 = 42_000;
pub(super) const PEER: &str = "10.0.0.1:7000";
pub(super) const OTHER: &str = "10.0.0.2:7000";
const SAMPLE_INTERVAL: usize = 10;
const SEGMENT_SIZE: u32 = 1448;

pub(super) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// One event of a gRPC watch: the data, the client's window update and ping, and the reply to that ping.
pub(super) const HTTP2_EVENT: Tcp = Tcp::Exchange(30, 2);

/// What happens on a lasting connection with the peer.
#[derive(Clone, Copy)]
pub(super) enum Tcp {
    /// The connection does not exist before this, and has no reply to its SYN until the next step.
    Connect,
    /// No sample has the connection before this.
    Found,
    /// The client writes, and the peer does not acknowledge it.
    Write,
    /// The client writes, and the peer acknowledges it.
    Request,
    Reply,
    /// A request and a reply in one tick, in an unknown order.
    Both,
    /// The client writes this many bytes and gets this many segments of 100 bytes, all within one sample.
    Exchange(u64, u32),
    /// A short request, whose reply has this many full segments before its last one.
    LongReply(u32),
    BareAck,
    /// The kernel will send a keepalive probe at this time.
    Keepalive(u64),
    Close,
}

pub(super) struct Case {
    pub(super) events: Vec<(u64, Observed)>,
    exchanges: Vec<(u64, Exchange)>,
    connections: Vec<(&'static str, Vec<(u64, Tcp)>)>,
    operations: Vec<(u64, Option<u64>)>,
    pauses: Vec<Range<u64>>,
    pub(super) blind_spot: Option<String>,
    pub(super) outside_scope: Option<String>,
    pub(super) fault: FaultHistory,
    pub(super) period: u64,
    pub(super) has_sparse_traffic: bool,
    pub(super) slow_traffic: Option<u64>,
    /// When another program writes to the peer.
    pub(super) bystander: Option<u64>,
    pub(super) limits: Limits,
    /// The other facts of a round of `--etcd`, in which both servers are members.
    pub(super) etcd: Option<Box<Recording>>,
}

impl Case {
    /// A client without any activity, and limits of 5 s.
    pub(super) fn empty(kind: DrillKind) -> Self {
        let fault = FaultHistory {
            kind,
            working_since: ms(1000),
            mid_run: None,
            requested: ms(1995),
            injected: ms(2000),
            active: ms(2010),
            down: ms(10_000),
            planned_end: ms(12_000),
            healed: kind.is_healed().then_some(ms(12_000)),
            heal_completed: kind.is_healed().then_some(ms(12_000)),
            end: ms(END),
            evidence: FaultEvidence::with_witness(Some([3, 1])),
            is_real: false,
            missed_error: None,
            server_ports: [7000].into(),
        };
        let limits = Limits { notice: ms(5000), recover: Some(ms(5000)), timeout: ms(20_000), ..Limits::default() };
        let (events, exchanges, connections, operations) = Default::default();
        Self {
            events,
            exchanges,
            connections,
            operations,
            pauses: Vec::new(),
            blind_spot: None,
            outside_scope: None,
            fault,
            period: 100,
            has_sparse_traffic: false,
            slow_traffic: None,
            bystander: None,
            limits,
            etcd: None,
        }
    }

    /// The client reads from the peer every 100 ms until the fault, and then tries it once more.
    pub(super) fn reading(kind: DrillKind) -> Self {
        Self::empty(kind).ok(0..2000).flow(Flow::Sent, PEER, 2100..2101)
    }

    /// The same for a client that asks for what it reads.
    pub(super) fn requesting(kind: DrillKind) -> Self {
        Self::reading(kind).flow(Flow::Sent, PEER, 0..2000)
    }

    pub(super) fn ok(self, during: Range<u64>) -> Self {
        let period = self.period;
        self.ok_every(period, during)
    }

    /// Real successes. While the peer is down, another server provides them.
    pub(super) fn ok_every(mut self, period: u64, during: Range<u64>) -> Self {
        for at in during.step_by(period.try_into().unwrap()) {
            let is_peer_down = (2000..12_000).contains(&at) && !self.fault.kind.leaves_peer_usable();
            let server = if is_peer_down { OTHER } else { PEER };
            self = self.lines(at..at + 1).flow(Flow::Received, server, at..at + 1);
        }
        self
    }

    /// A success line every 100 ms, without traffic.
    pub(super) fn lines(mut self, during: Range<u64>) -> Self {
        self.events.extend(during.step_by(100).map(|at| (at, Observed::Success)));
        self
    }

    /// Traffic every 100 ms.
    pub(super) fn flow(mut self, flow: Flow, endpoint: &str, during: Range<u64>) -> Self {
        let contact = Contact { endpoint: endpoint.parse().unwrap(), proto: Proto::Tcp };
        let is_peer = endpoint == PEER || self.etcd.is_some();
        self.exchanges.extend(during.step_by(100).map(|at| (at, Exchange { contact, is_peer, flow })));
        self
    }

    /// The first connection has the local port 1.
    pub(super) fn connection(self, steps: &[(u64, Tcp)]) -> Self {
        self.connection_to(PEER, steps)
    }

    pub(super) fn connection_to(mut self, server: &'static str, steps: &[(u64, Tcp)]) -> Self {
        self.connections.push((server, steps.into()));
        self
    }

    pub(super) fn operation(mut self, start: u64, end: Option<u64>) -> Self {
        self.operations.push((start, end));
        self
    }

    pub(super) fn error(mut self, at: u64) -> Self {
        self.events.push((at, Observed::Error(format!("error at {at}"))));
        self
    }

    /// An error every second.
    pub(super) fn errors(self, during: Range<u64>) -> Self {
        during.step_by(1000).fold(self, Self::error)
    }

    pub(super) fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    pub(super) fn with_loosest_limits(self) -> Self {
        self.with(|case| (case.limits.notice, case.limits.recover) = (case.fault.down, None))
    }

    /// drill takes no samples in this period, and timestamps its events at the end. The last poll is 100 ms before it.
    pub(super) fn pause(mut self, during: Range<u64>) -> Self {
        self.pauses.push(during);
        self
    }

    pub(super) fn healed(mut self, at: u64) -> Self {
        self.fault.healed = Some(ms(at));
        self.fault.heal_completed = Some(ms(at));
        self
    }

    fn timestamp(&self, at: u64) -> Duration {
        ms(self.pauses.iter().find(|pause| pause.contains(&at)).map_or(at, |pause| pause.end))
    }

    pub(super) fn trace(&mut self) -> Trace {
        self.events.sort_by_key(|(at, _)| *at);
        let mut trace = Trace::default();
        for (at, observed) in &self.events {
            trace.add(self.timestamp(*at), observed.clone());
        }
        for &(start, end) in &self.operations {
            let number = trace.begin_operation(ms(start));
            if let Some(end) = end {
                trace.end_operation(number, self.timestamp(end));
            }
        }
        for pause in &self.pauses {
            trace.pauses.add_interval(ms(pause.start - 100), ms(pause.end));
        }
        trace
    }

    pub(super) fn pace(&self) -> Pace {
        Pace {
            period: ms(self.period),
            slowest_reply: Duration::ZERO,
            streams: 0,
            has_sparse_traffic: self.has_sparse_traffic,
            slow_traffic: self.slow_traffic.map(ms),
            settle: ms(1000),
        }
    }

    fn evidence<'a>(&'a self, trace: &'a Trace, sockets: &'a Activity) -> Evidence<'a> {
        let pace = self.pace();
        Evidence { trace, sockets, fault: &self.fault, pace, limits: self.limits, assume: Assume::Best }
    }

    pub(super) fn judge(mut self) -> RoundReport {
        if self.etcd.is_some() {
            return self.recording_at(END).judge();
        }
        let trace = self.trace();
        let sockets = self.sockets();
        self.evidence(&trace, &sockets).judge()
    }

    pub(super) fn has_found_no_connection(mut self) -> bool {
        let trace = self.trace();
        let sockets = self.sockets();
        self.evidence(&trace, &sockets).has_found_no_connection()
    }

    pub(super) fn would_heal_at(mut self, now: u64) -> bool {
        self.fault = FaultHistory { healed: None, heal_completed: None, end: ms(now), ..self.fault };
        let trace = self.trace();
        let sockets = self.sockets();
        self.evidence(&trace, &sockets).is_fault_over()
    }

    /// What drill has seen by this time.
    pub(super) fn recording_at(mut self, now: u64) -> Recording {
        self.fault.end = ms(now);
        self.fault.healed = self.fault.healed.filter(|healed| *healed < ms(now));
        self.events.retain(|(at, _)| *at <= now);
        let mut round = *self.etcd.take().unwrap();
        round.seen.censuses.retain(|(at, _)| *at <= ms(now));
        round.seen.trace = self.trace();
        round.seen.sockets = self.sockets_until(now);
        Recording { pace: self.pace(), limits: self.limits, fault: self.fault, ..round }
    }

    pub(super) fn relies_on_tcp_to_notice(mut self) -> bool {
        let trace = self.trace();
        let sockets = self.sockets();
        self.evidence(&trace, &sockets).relies_on_tcp_to_notice()
    }

    pub(super) fn sockets(&mut self) -> Activity {
        self.sockets_until(END)
    }

    fn sockets_until(&mut self, end: u64) -> Activity {
        self.exchanges.sort_by_key(|(at, _)| *at);
        let mut activity = Activity::default();
        let mut pending = self.exchanges.iter().peekable();
        for now in (0..=end).step_by(SAMPLE_INTERVAL).filter(|now| self.timestamp(*now) == ms(*now)) {
            let exchanges = std::iter::from_fn(|| Some(pending.next_if(|(at, _)| *at <= now)?.1)).collect();
            let connections = (1..)
                .zip(&self.connections)
                .filter_map(|(port, (server, steps))| state(port, server, steps, now))
                .collect();
            let blind_spot = self.blind_spot.clone();
            let outside_scope = self.outside_scope.clone();
            let mut sample = Sample { exchanges, connections, blind_spot, outside_scope, ..Sample::default() };
            if self.bystander == Some(now) {
                sample.bystanders.push((ProcessId(9), "patroni".into()));
            }
            activity.add(ms(now), sample);
        }
        activity
    }
}

fn state(port: u16, server: &str, steps: &[(u64, Tcp)], now: u64) -> Option<PeerConnection> {
    let ends = (SocketAddr::from(([10, 0, 0, 9], port)), server.parse().unwrap());
    let mut tcp = Socket { bare_acks: 2, segment_size: SEGMENT_SIZE, ..Socket::idle(ends, Inode(port.into())) };
    if matches!(steps.first(), Some((at, Tcp::Connect)) if *at > now) {
        return None;
    }
    if steps.iter().any(|(at, step)| matches!(step, Tcp::Found) && *at > now) {
        return None;
    }
    for (at, step) in steps.iter().filter(|(at, _)| *at <= now) {
        let written = tcp.written;
        tcp.state = if matches!(step, Tcp::Connect) { TcpState::SynSent } else { TcpState::Established };
        match *step {
            Tcp::Connect if steps.len() == 1 => tcp.timer = Some((TcpTimer::Retransmission, ms(END - now))),
            Tcp::Connect | Tcp::Found => {}
            Tcp::Write => write(&mut tcp, 1),
            Tcp::Request => {
                write(&mut tcp, 1);
                tcp.acknowledged = tcp.written;
            }
            Tcp::Reply => receive(&mut tcp, 1, 1),
            Tcp::Both => {
                write(&mut tcp, 1);
                receive(&mut tcp, 1, 1);
                tcp.has_sent_last = None;
            }
            Tcp::Exchange(bytes, segments) => {
                write(&mut tcp, bytes);
                receive(&mut tcp, segments * 100, segments);
            }
            Tcp::LongReply(full_segments) => {
                write(&mut tcp, 20);
                receive(&mut tcp, full_segments * SEGMENT_SIZE + 100, full_segments + 1);
            }
            Tcp::BareAck => tcp.bare_acks += 1,
            Tcp::Keepalive(at) => tcp.timer = Some((TcpTimer::Keepalive, ms(at.saturating_sub(now)))),
            Tcp::Close => return None,
        }
        if tcp.written > written {
            tcp.ms_since_sent = (now - at).try_into().ok();
        }
    }
    Some(PeerConnection { process: Some((ProcessId(7), "app".into())), tcp })
}

fn write(tcp: &mut Socket, bytes: u64) {
    tcp.written += bytes;
    tcp.segments_sent += 1;
    tcp.has_sent_last = Some(true);
}

fn receive(tcp: &mut Socket, bytes: u32, segments: u32) {
    tcp.received += u64::from(bytes);
    tcp.segments_received += segments;
    tcp.acknowledged = tcp.written;
    tcp.has_sent_last = Some(false);
}

/// The step every 200 ms until the fault.
pub(super) fn steadily(step: Tcp) -> Vec<(u64, Tcp)> {
    (100..2000).step_by(200).map(|at| (at, step)).collect()
}

#[track_caller]
pub(super) fn assert_hint(report: &RoundReport, hint: &str) {
    assert!(report.hint.as_ref().is_some_and(|text| text.contains(hint)), "{report:#?}");
}

#[track_caller]
pub(super) fn assert_fails(report: &RoundReport, reason: &str) {
    assert_is(report, RoundResult::Failed, reason);
    assert_eq!(report.reasons.len(), 1, "{report:#?}");
}

/// The same for a hang that outlasts the fault, and so may also exceed the limit under it.
#[track_caller]
pub(super) fn assert_fails_to_recover(report: &RoundReport, reason: &str) {
    let mut report = report.clone();
    report.reasons.retain(|reason| !reason.contains("--notice-within"));
    assert_fails(&report, reason);
}

#[track_caller]
pub(super) fn assert_is(report: &RoundReport, result: RoundResult, reason: &str) {
    assert!(report.result == result && report.reasons.join("; ").contains(reason), "{report:#?}");
}
