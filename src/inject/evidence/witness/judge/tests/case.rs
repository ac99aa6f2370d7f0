//! Describes the traffic of a fault. The client runs on 10.0.0.1, the server on 10.0.0.2, and 10.0.0.3 is a third host.

use std::collections::{BTreeSet, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::fault::{Direction, Fault, HitCheck, Kind, Lifetime, ResolvedPeer, parse_peers};
use crate::id::{Inode, ProcessId};
use crate::inject::block_inbound;
use crate::inject::evidence::witness::judge::{
    AtEnd, AtStart, BeforeHeal, Flow, Listeners, Observations, Recording, Sampled, SocketProcess, SocketProcesses,
    SocketTable,
};
use crate::linux::netlink::conntrack::TrackedConnection;
use crate::linux::netlink::sockets::{Protocol, Served, Socket, TcpState};
use crate::linux::snapshot::description::ends;

pub(super) const TO_SERVER: &str = "10.0.0.1:40000>10.0.0.2:80";
pub(super) const FROM_SERVER: &str = "10.0.0.2:80>10.0.0.1:40000";

/// The programs that own sockets.
#[derive(Clone, Copy)]
pub(super) enum Owner {
    Client = 1,
    Server,
    /// It has started playdead.
    Test,
    /// playdead may not inspect it.
    Hidden,
}

const SOCKETS_PER_PROCESS: u32 = 100_000;
const LAST_SECOND: u64 = 9;

fn inode(owner: Owner, port: u16) -> Inode {
    Inode(owner as u32 * SOCKETS_PER_PROCESS + u32::from(port))
}

pub(super) fn process_of(inode: Inode) -> Option<SocketProcess> {
    let pid = inode.0 / SOCKETS_PER_PROCESS;
    let name = ["client", "server", "test"].get(pid.checked_sub(1)? as usize)?;
    Some(SocketProcess { pid: ProcessId(pid), name: (*name).into(), is_caller: pid == Owner::Test as u32 })
}

/// An established connection, given as `LOCAL>REMOTE`.
pub(super) fn socket(owner: Owner, text: &str) -> Socket {
    Socket::idle(ends(text), inode(owner, ends(text).0.port()))
}

pub(super) fn client() -> Socket {
    socket(Owner::Client, TO_SERVER)
}

pub(super) fn server() -> Socket {
    socket(Owner::Server, FROM_SERVER)
}

pub(super) fn in_state(state: TcpState, socket: Socket) -> Socket {
    Socket { state, ..socket }
}

/// The socket after its program has closed it.
pub(super) fn orphan(state: TcpState, socket: Socket) -> Socket {
    Socket { state, inode: Inode::NONE, ..socket }
}

pub(super) fn flow(text: &str) -> Flow {
    let (source, destination) = ends(text);
    Flow { source, destination }
}

pub(super) fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

pub(super) fn fault(kind: Kind, peers: &str) -> Fault {
    let peers = parse_peers(peers).unwrap().iter().flat_map(|peer| peer.known_addresses().unwrap()).collect();
    Fault { kind, direction: Direction::Both, ..block_inbound(peers, Lifetime::Held) }
}

pub(super) struct Case {
    pub(super) fault: Fault,
    pub(super) start: AtStart,
    pub(super) recording: Recording,
    pub(super) groups: BTreeSet<IpAddr>,
    before: Vec<Socket>,
    after: Vec<Socket>,
    /// The sockets that their processes still have at the end, although the kernel does not list them as connections.
    still_held: HashSet<Inode>,
    tracked: Vec<TrackedConnection>,
    destroyed: Vec<Socket>,
    pub(super) sampled: Sampled,
    /// Each with the seconds of the fault in which it exists.
    listeners: Vec<(Served, Range<u64>)>,
    began: Instant,
    /// The second of the fault in which the next packets are recorded.
    second: u64,
}

impl Case {
    /// The rules are in a namespace with these addresses.
    pub(super) fn new(addresses: &str, kind: Kind, peers: &str) -> Self {
        Self {
            fault: fault(kind, peers),
            start: AtStart { addresses: addresses.split(' ').map(ip).collect(), ..AtStart::default() },
            recording: Recording::default(),
            groups: BTreeSet::new(),
            before: Vec::new(),
            after: Vec::new(),
            still_held: HashSet::new(),
            tracked: Vec::new(),
            destroyed: Vec::new(),
            sampled: Sampled::default(),
            listeners: Vec::new(),
            began: Instant::now(),
            second: LAST_SECOND - 1,
        }
    }

    pub(super) fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    pub(super) fn hits_are_optional(self) -> Self {
        self.with(|case| case.fault.hit_check = HitCheck::Reported)
    }

    /// All named peers are the addresses of one host name.
    pub(super) fn by_name(mut self) -> Self {
        for peer in self.fault.peers.iter_mut().filter(|peer| peer.is_named()) {
            peer.label = Some("localhost".into());
        }
        self
    }

    pub(super) fn peer(self, peer: ResolvedPeer) -> Self {
        self.with(|case| case.fault.peers.push(peer))
    }

    pub(super) fn before(self, socket: Socket) -> Self {
        self.with(|case| case.before.push(socket))
    }

    pub(super) fn after(self, socket: Socket) -> Self {
        self.with(|case| case.after.push(socket))
    }

    pub(super) fn throughout(self, socket: Socket) -> Self {
        self.before(socket).after(socket)
    }

    /// The connection is reset during the fault, and its program keeps the socket.
    pub(super) fn reset(self, socket: Socket) -> Self {
        self.before(socket).with(|case| case.still_held.extend([socket.inode]))
    }

    /// The program closes its socket during the fault, and the kernel destroys it in this state.
    pub(super) fn destroyed(self, socket: Socket) -> Self {
        self.with(|case| case.destroyed.push(orphan(TcpState::Closed, socket)))
    }

    pub(super) fn seen_half_closed(self, text: &str) -> Self {
        self.with(|case| case.sampled.half_closed.extend([flow(text)]))
    }

    /// The target has DNAT from `published` to the server, which the client has connected to.
    pub(super) fn through_dnat(mut self, published: &str) -> Self {
        let (from, server) = ends(TO_SERVER);
        let to = published.parse().unwrap();
        self.start.is_behind_nat = true;
        self.tracked.push(TrackedConnection { from, to, server, client: from });
        self
    }

    /// A server that listens in these seconds of the fault.
    pub(super) fn listening(self, owner: Owner, at: &str, seconds: Range<u64>) -> Self {
        let at: SocketAddr = at.parse().unwrap();
        let listener = Served { at, protocol: Protocol::Tcp, inode: inode(owner, at.port()), queue_room: 1 };
        self.with(|case| case.listeners.push((listener, seconds)))
    }

    /// A server that listens at the start, and stops before the second 5.
    pub(super) fn stopped(self, owner: Owner, at: &str) -> Self {
        self.listening(owner, at, 0..5)
    }

    pub(super) fn running(self, owner: Owner, at: &str) -> Self {
        self.listening(owner, at, 0..LAST_SECOND + 1)
    }

    /// Sets the time of the packets that follow. By default, they are recorded shortly before the end.
    pub(super) fn in_second(self, second: u64) -> Self {
        Self { second, ..self }
    }

    /// The sockets just before `hush` is healed.
    pub(super) fn before_heal(self, sockets: &[Socket]) -> Self {
        self.with(|case| case.recording.before_heal = BeforeHeal::new(sockets, SocketTable::of(sockets)))
    }

    pub(super) fn new_flow(self, text: &str) -> Self {
        self.with(|case| case.recording.new_flows.extend([(flow(text), case.time_at(case.second))]))
    }

    /// The failed process begins the flow.
    pub(super) fn outgoing(self, text: &str) -> Self {
        self.with(|case| case.recording.outgoing.extend([flow(text)]))
    }

    pub(super) fn data(self, text: &str) -> Self {
        self.with(|case| case.recording.data.extend([(flow(text), case.time_at(case.second))]))
    }

    pub(super) fn close(self, text: &str) -> Self {
        self.with(|case| case.recording.closes.extend([(flow(text), case.time_at(case.second))]))
    }

    pub(super) fn bare_ack(self, text: &str) -> Self {
        self.with(|case| case.recording.bare_acks.extend([flow(text)]))
    }

    pub(super) fn arp(self, sender: &str) -> Self {
        self.with(|case| case.recording.neighbour_requests.extend([ip(sender)]))
    }

    /// Completes the start as the search for witnesses does, and returns the end without its processes.
    fn read(&mut self) -> AtEnd {
        self.sample_listeners();
        self.start.commit_began = Some(self.began);
        let Self { fault, start, before, tracked, listeners, .. } = self;
        start.sockets = SocketTable::of(before);
        start.sockets.nated.add(tracked);
        start.receivers = listeners.iter().map(|(listener, _)| (listener.at, listener.inode)).collect();
        start.clients = start.sockets.clients(fault);
        if fault.hit_check == HitCheck::Required {
            start.processes.extend(find_processes(start.clients.values().copied()));
        }
        start.sockets.forget_idle_bystanders(fault);
        let destroyed = self.destroyed.iter().map(|socket| (socket.cookie, *socket)).collect();
        AtEnd {
            sockets: SocketTable::of(&self.after),
            groups: self.groups.clone(),
            destroyed,
            sampled: self.sampled.clone(),
            ..AtEnd::default()
        }
    }

    fn sample_listeners(&mut self) {
        let addresses = Vec::from_iter(self.start.addresses.clone());
        for second in 0..=LAST_SECOND {
            let open = self.listeners.iter().filter(|(_, seconds)| seconds.contains(&second));
            let open: Vec<_> = open.map(|(listener, _)| *listener).collect();
            let mut listeners = Listeners::default();
            listeners.add(&self.fault, &open, &addresses);
            self.recording.listeners.push(self.time_at(second), listeners);
        }
    }

    fn time_at(&self, second: u64) -> Instant {
        self.began + Duration::from_secs(second)
    }

    fn observations<'a>(&'a self, end: &'a AtEnd) -> Observations<'a> {
        Observations { fault: &self.fault, start: &self.start, recording: &self.recording, end }
    }

    pub(super) fn searched_sockets(mut self) -> usize {
        let end = self.read();
        self.observations(&end).relevant_inodes().len()
    }

    fn read_with_processes(&mut self) -> AtEnd {
        let mut end = self.read();
        self.still_held.extend(self.start.receivers.values());
        self.still_held.extend(self.after.iter().map(|socket| socket.inode));
        end.processes = find_processes(&self.observations(&end).relevant_inodes() & &self.still_held);
        end
    }

    pub(super) fn vanished_cookies(mut self) -> Vec<u64> {
        let end = self.read_with_processes();
        self.observations(&end).vanished_cookies()
    }

    /// Lists the witnesses: a program, a host, or `local` for an unknown program in the target. A program that counts
    /// only once it notices a close has a question mark, and `(close)` is for a suppressed close as the only evidence.
    pub(super) fn judge(mut self) -> String {
        let end = self.read_with_processes();
        let judgement = self.observations(&end).judge();

        let mut names = Vec::new();
        for witness in judgement.witnesses {
            let name = witness.name().unwrap_or("local".into());
            names.push(name.trim_start_matches("a program at ").split(' ').next().unwrap().to_owned());
        }
        names.extend(judgement.ended_clients.iter().map(|client| format!("{}?", client.process.name)));
        if judgement.only_dropped_close {
            names.push("(close)".into());
        }
        names.join(" ")
    }
}

fn find_processes(inodes: impl IntoIterator<Item = Inode>) -> SocketProcesses {
    inodes.into_iter().filter_map(|inode| Some((inode, process_of(inode)?))).collect()
}
