//! Programs that a fault does not name. Each must keep working exactly when it does after the real failure.
//!
//! A bystander has one connection that was opened before the event, and opens another afterwards. Both are checked once
//! the probes have finished, so that this traffic cannot change neighbour entries or rate limits under the probes.

use std::collections::HashMap;
use std::io::Write;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;
use std::{io, thread};

use serde::{Deserialize, Serialize};
use testkit::net::At;
use testkit::net::other_host::OtherHost;
use testkit::{concurrently, eventually, receive};

use crate::cell::Check;
use crate::pace;
use crate::peer::{Process, Role};
use crate::places::{Family, Location, Rig};
use crate::probes::Probe;
use crate::record::{Record, Seen};

/// A port outside the range of [`Probe::ports`].
const OTHER_PORT: u16 = 2400;
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Bystander {
    /// A server on another host that listens on one of the peer's ports.
    Server,
    /// Another process's port on the peer's host.
    Port,
    /// A program on the peer's host that connects to one of the peer's ports on another host.
    Program,
    /// A second client of the peer, outside the scope of the fault. [`crate::scoped`] runs it.
    Client,
}

impl Bystander {
    pub(crate) const ALL: [Self; 4] = [Self::Server, Self::Port, Self::Program, Self::Client];
    /// Those of the rows without a scope.
    pub(crate) const UNSCOPED: [Self; 3] = [Self::Server, Self::Port, Self::Program];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Server => "other-server",
            Self::Port => "other-port",
            Self::Program => "other-program",
            Self::Client => "other-client",
        }
    }
}

/// What a real failure does to the other programs on the peer's host. It never affects [`Bystander::Server`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Host {
    Reachable,
    Unreachable,
    Rebooted,
}

impl Host {
    /// Asserts that the real failure had this effect. Otherwise bystanders that never work would compare as equal.
    pub(crate) fn assert_effect(self, row: &str, real: &Record) {
        for bystander in Bystander::UNSCOPED {
            let expected = match (bystander, self) {
                (Bystander::Server, _) | (_, Self::Reachable) => Works::BOTH,
                (_, Self::Unreachable) => Works { open: false, new: false },
                (_, Self::Rebooted) => Works { open: false, new: true },
            };
            for family in Family::ALL {
                let outcome = &real[&(family, Check::Bystander(bystander))].outcome;
                assert_eq!(*outcome, expected.text(), "real failure of {row}: {} {}", bystander.name(), family.name());
            }
        }
    }
}

/// Which connections to an address got a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Works {
    open: bool,
    new: bool,
}

impl Works {
    const BOTH: Self = Self { open: true, new: true };

    fn text(self) -> &'static str {
        match (self.open, self.new) {
            (true, true) => "both connections work",
            (true, false) => "only the open connection works",
            (false, true) => "only a new connection works",
            (false, false) => "no connection works",
        }
    }
}

/// The bystanders' processes, one on each host.
pub(crate) struct Bystanders {
    _on_other_host: Process,
    on_client: Process,
    /// `None` during a reboot.
    pub(crate) on_peer: Option<Process>,
    other_host: OtherHost,
}

impl Bystanders {
    pub(crate) fn start(rig: &Rig) -> Self {
        let other_host = rig.segment.add_other_host();
        // On loopback the peer itself has this port on the client's host. Port 0 selects an unused one.
        let client_port = if rig.location == Location::Loopback { 0 } else { shared_port() };
        Self {
            _on_other_host: Process::start(other_host.name(), Role::Bystander(shared_port())),
            on_client: Process::start(&rig.segment.name(At::Client), Role::Bystander(client_port)),
            on_peer: Some(Self::start_on_peer(rig)),
            other_host,
        }
    }

    pub(crate) fn start_on_peer(rig: &Rig) -> Process {
        Process::start(&rig.segment.name(rig.peer_at()), Role::Bystander(OTHER_PORT))
    }

    /// Opens the connections, and asserts that every bystander works before the event.
    pub(crate) fn connect(&self, rig: &Rig) {
        eventually("all bystanders work", || {
            let results = self.exchange(rig);
            if results.iter().all(|(_, works)| *works == Works::BOTH) { Ok(()) } else { Err(format!("{results:?}")) }
        });
    }

    pub(crate) fn observe(&self, rig: &Rig) -> Record {
        let seen = |works: Works| Seen { outcome: works.text().to_owned(), ..Seen::default() };
        self.exchange(rig).into_iter().map(|(key, works)| (key, seen(works))).collect()
    }

    fn exchange(&self, rig: &Rig) -> Vec<((Family, Check), Works)> {
        let other_server = self.other_host.at_port(shared_port());
        // The route to the client passes every vantage, so a dead host cuts it wherever the rules are.
        let elsewhere = match rig.location {
            Location::Loopback => other_server,
            location => Family::ALL.map(|family| SocketAddr::new(location.client_address(family), shared_port())),
        };
        let from_client = [(Bystander::Server, other_server), (Bystander::Port, rig.targets(OTHER_PORT))];
        let from_peer = [(Bystander::Program, elsewhere)];
        let callers = [(&self.on_client, &from_client[..]), (self.on_peer.as_ref().unwrap(), &from_peer[..])];
        let results = concurrently(callers, |(process, calls)| {
            let keys = calls.iter().flat_map(|(one, _)| Family::ALL.map(|family| (family, Check::Bystander(*one))));
            let targets: Vec<_> = calls.iter().flat_map(|(_, targets)| targets).collect();
            let reply = process.query(&serde_json::to_string(&targets).unwrap());
            keys.zip(serde_json::from_str::<Vec<Works>>(&reply).unwrap()).collect::<Vec<_>>()
        });
        results.concat()
    }
}

/// A port that the peer listens on.
pub(crate) fn shared_port() -> u16 {
    Probe::Connect.port()
}

/// Starts the echo server of a bystander's process, and returns its handler for queries.
///
/// A query lists addresses, and the reply has a [`Works`] for each. The first connection to an address is kept open.
pub(crate) fn serve(port: u16) -> impl FnMut(&str) -> String {
    let listener = TcpListener::bind(("::", port)).unwrap();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || io::copy(&mut &stream, &mut &stream));
        }
    });
    let mut kept = HashMap::new();
    move |query| {
        let targets: Vec<SocketAddr> = serde_json::from_str(query).unwrap();
        let (open, new) = thread::scope(|scope| {
            let open = scope.spawn(|| concurrently(&targets, |target| kept.get(target).is_some_and(echoes)));
            let connect = |target| TcpStream::connect_timeout(target, TIMEOUT + pace::longer()).ok().filter(echoes);
            let new = concurrently(&targets, connect);
            (open.join().unwrap(), new)
        });
        let works: Vec<_> = open.into_iter().zip(&new).map(|(open, new)| Works { open, new: new.is_some() }).collect();
        for (target, stream) in targets.into_iter().zip(new).filter_map(|(target, new)| Some((target, new?))) {
            kept.entry(target).or_insert(stream);
        }
        serde_json::to_string(&works).unwrap()
    }
}

fn echoes(mut stream: &TcpStream) -> bool {
    stream.write_all(b"?").is_ok() && matches!(receive(stream, TIMEOUT + pace::longer()), Ok(1..))
}
