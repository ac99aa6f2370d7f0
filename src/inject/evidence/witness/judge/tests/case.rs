//! Describes the traffic of a fault. The client runs on 10.0.0.1, the server on 10.0.0.2, and 10.0.0.3 is a third host.

use std::collections::{BTreeSet, HashSet};
use std::net::{IpAddr, SocketAddr};

use crate::fault::{Direction, Fault, HitCheck, Kind, Lifetime, ResolvedPeer, parse_peers};
use crate::id::{Inode, ProcessId};
use crate::inject::block_inbound;
use crate::inject::evidence::witness::judge::{
    AtEnd, AtStart, BeforeHeal, Flow, Observations, Recording, SocketProcess, SocketProcesses, SocketTable,
};
use crate::linux::netlink::sockets::{Protocol, Served, Socket, TcpState};
use crate::linux::snapshot::description::ends;

pub(super) const TO_SERVER: &str = "10.0.0.1:40000>10.0.0.2:80";
pub(super) const FROM_SERVER: &str = "10.0.0.2:80>10.0.0.1:40000";

/// The programs that hold sockets.
#[derive(Clone, Copy)]
pub(super) enum Holder {
    Client = 1,
    Server,
    /// It has started playdead.
    Test,
    /// playdead may not inspect it.
    Hidden,
}

const SOCKETS_PER_PROCESS: u32 = 100_000;

fn inode(holder: Holder, port: u16) -> Inode {
    Inode(holder as u32 * SOCKETS_PER_PROCESS + u32::from(port))
}

pub(super) fn process_of(inode: Inode) -> Option<SocketProcess> {
    let pid = inode.0 / SOCKETS_PER_PROCESS;
    let name = ["client", "server", "test"].get(pid.checked_sub(1)? as usize)?;
    Some(SocketProcess { pid: ProcessId(pid), name: (*name).into(), is_caller: pid == Holder::Test as u32 })
}

/// An established connection, given as `LOCAL>REMOTE`.
pub(super) fn socket(holder: Holder, text: &str) -> Socket {
    Socket::idle(ends(text), inode(holder, ends(text).0.port()))
}

pub(super) fn client() -> Socket {
    socket(Holder::Client, TO_SERVER)
}

pub(super) fn server() -> Socket {
    socket(Holder::Server, FROM_SERVER)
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
    listeners: Vec<Served>,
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
            listeners: Vec::new(),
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

    /// A server that listens at the start, and has exited by the end.
    pub(super) fn stopped(self, holder: Holder, at: &str) -> Self {
        let at: SocketAddr = at.parse().unwrap();
        let listener = Served { at, protocol: Protocol::Tcp, inode: inode(holder, at.port()), queue_room: 1 };
        self.with(|case| case.listeners.push(listener))
    }

    pub(super) fn running(self, holder: Holder, at: &str) -> Self {
        self.stopped(holder, at).with(|case| case.still_held.extend(case.listeners.last().map(|last| last.inode)))
    }

    /// The sockets just before `hush` is healed.
    pub(super) fn before_heal(self, sockets: &[Socket]) -> Self {
        self.with(|case| case.recording.before_heal = BeforeHeal::new(sockets, SocketTable::of(sockets)))
    }

    pub(super) fn new_flow(self, text: &str) -> Self {
        self.with(|case| case.recording.new_flows.extend([flow(text)]))
    }

    pub(super) fn data(self, text: &str) -> Self {
        self.with(|case| case.recording.data.extend([flow(text)]))
    }

    pub(super) fn close(self, text: &str) -> Self {
        self.with(|case| case.recording.closes.extend([flow(text)]))
    }

    pub(super) fn bare_ack(self, text: &str) -> Self {
        self.with(|case| case.recording.bare_acks.extend([flow(text)]))
    }

    pub(super) fn arp(self, sender: &str) -> Self {
        self.with(|case| case.recording.neighbour_requests.extend([ip(sender)]))
    }

    /// Completes the start as the search for witnesses does, and returns the end without its processes.
    fn read(&mut self) -> AtEnd {
        let Self { fault, start, before, listeners, .. } = self;
        start.sockets = SocketTable::of(before);
        start.clients = start.sockets.clients(fault);
        start.listeners.add(fault, listeners, &Vec::from_iter(start.addresses.clone()));
        start.processes = find_processes(start.listeners.inodes());
        start.listeners.keep_visible(&start.processes);
        if fault.hit_check == HitCheck::Required {
            start.processes.extend(find_processes(start.clients.values().copied()));
        }
        AtEnd { sockets: SocketTable::of(&self.after), groups: self.groups.clone(), ..AtEnd::default() }
    }

    fn observations<'a>(&'a self, end: &'a AtEnd) -> Observations<'a> {
        Observations { fault: &self.fault, start: &self.start, recording: &self.recording, end }
    }

    pub(super) fn searched_sockets(mut self) -> usize {
        let end = self.read();
        self.observations(&end).relevant_inodes().len()
    }

    /// Lists the witnesses: a program, a host, or `local` for an unknown program in the target. A program that counts
    /// only once it notices a close has a question mark.
    pub(super) fn judge(mut self) -> String {
        let mut end = self.read();
        self.still_held.extend(self.after.iter().map(|socket| socket.inode));
        end.processes = find_processes(&self.observations(&end).relevant_inodes() & &self.still_held);
        let judgement = self.observations(&end).judge();

        let mut names = Vec::new();
        for witness in judgement.witnesses {
            let name = witness.name().unwrap_or("local".into());
            names.push(name.trim_start_matches("a program at ").split(' ').next().unwrap().to_owned());
        }
        names.extend(judgement.ended_clients.iter().map(|client| format!("{}?", client.process.name)));
        names.join(" ")
    }
}

fn find_processes(inodes: impl IntoIterator<Item = Inode>) -> SocketProcesses {
    inodes.into_iter().filter_map(|inode| Some((inode, process_of(inode)?))).collect()
}
