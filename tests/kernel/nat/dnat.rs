//! A peer behind DNAT, as a container's published port is: whichever of its addresses is named, everybody who talks to
//! it finds it dead, whether he comes from outside or sits on the host that translates.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;

use playdead::linux::netns::NetNs;
use playdead::{Fault, InjectedFault, Netns};
use testkit::counters::matched_by_fault;
use testkit::net::view::BRIEF;
use testkit::{eventually, tcp};

/// The published addresses on the host, and the container's own.
const PUBLISHED: [&str; 2] = ["10.61.0.1:2379", "[fd61::1]:2379"];
const INSIDE: [&str; 2] = ["10.62.0.2:2380", "[fd62::2]:2380"];

/// How the host translates: with nftables, or with the iptables of old, of which `nf_tables` lists nothing.
#[derive(Debug, Clone, Copy)]
enum Translator {
    Nft,
    OldIptables,
}

struct Published(String);

impl Published {
    fn new(tag: &str, translator: Translator) -> Self {
        let published = Self::without_server(tag, translator);
        published.serve();
        published
    }

    fn without_server(tag: &str, translator: Translator) -> Self {
        let nanos = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().subsec_nanos();
        let published = Self(format!("pdt{:x}{nanos:x}{tag}", std::process::id()));
        let translator = match translator {
            Translator::Nft => "nft",
            Translator::OldIptables => "iptables",
        };
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kernel/nat/publish.sh");
        let wired = Command::new("bash").args([script, &published.0, translator]).status().unwrap();
        assert!(wired.success(), "the namespaces of a published port cannot be made");
        published
    }

    fn name(&self, end: &str) -> String {
        format!("{}{end}", self.0)
    }

    fn netns(&self, end: &str) -> Netns {
        Netns::named(&self.name(end)).unwrap()
    }

    /// Accepts connections inside for as long as the test process lives.
    fn serve(&self) {
        let ns = self.netns("inside");
        for address in INSIDE {
            let listener = ns.run(|| TcpListener::bind(address)).unwrap().unwrap();
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    answer(stream);
                }
            });
        }
    }

    fn connect(&self, from: &str, to: &str) -> Result<(), ErrorKind> {
        let to: SocketAddr = to.parse().unwrap();
        let connect = || TcpStream::connect_timeout(&to, BRIEF).map(drop).map_err(|error| error.kind());
        self.netns(from).run(connect).unwrap()
    }

    fn inject(&self, fault: &Fault) -> InjectedFault {
        fault.clone().require_hits(false).inject(&self.netns("host")).unwrap()
    }

    /// Neighbour discovery goes on once a second, so what has just been plugged in or healed takes a while.
    fn everybody_is_served(&self, when: &str) {
        for (from, to) in ["client", "host"].into_iter().flat_map(|from| PUBLISHED.map(|to| (from, to))) {
            eventually(&format!("{when}: the {from} connects to {to}"), || self.connect(from, to));
        }
    }

    fn everybody_finds(&self, fault: &InjectedFault, error: ErrorKind) {
        for from in ["client", "host"] {
            for to in PUBLISHED {
                let result = matched_by_fault(&NetNs::named(&self.name("host")).unwrap(), || self.connect(from, to));
                assert_eq!(result, Err(error), "{fault:?}: from the {from} to {to}");
            }
        }
    }
}

impl Drop for Published {
    fn drop(&mut self) {
        for end in ["client", "host", "inside"] {
            let _ = Command::new("ip").args(["netns", "del", &self.name(end)]).status();
        }
    }
}

/// Serves until the client has enough.
fn answer(mut stream: TcpStream) {
    std::thread::spawn(move || {
        while stream.read(&mut [0; 8]).is_ok_and(|bytes| bytes > 0) && stream.write_all(b"!").is_ok() {}
    });
}

/// Docker hosts and Kubernetes nodes: an open connection ends whether the published address is named or the container's.
#[test]
fn open_connections_end_whichever_address_was_named() {
    let published = Published::new("e", Translator::Nft);
    published.everybody_is_served("before");
    for peers in [PUBLISHED, INSIDE] {
        let open = |(from, to): (&str, &str)| {
            let mut stream = published.netns(from).run(|| TcpStream::connect(to)).unwrap().unwrap();
            stream.write_all(b"?").unwrap();
            stream.read_exact(&mut [0]).unwrap();
            (format!("{peers:?} named, from the {from} to {to}"), stream)
        };
        let all = ["client", "host"].into_iter().flat_map(|from| PUBLISHED.map(|to| (from, to)));
        let open: Vec<_> = all.map(open).collect();
        let fault = published.inject(&Fault::dead_process(peers[0]).and(peers[1]));
        for (what, mut stream) in open {
            assert_eq!(tcp::drain(&mut stream), (0, Ok(())), "{what}");
        }
        fault.heal().unwrap();
        published.everybody_is_served("healed");
    }
}

fn dead_by_either_name(kind: fn(&'static str) -> Fault, tag: &str, translator: Translator, error: ErrorKind) {
    let published = Published::new(tag, translator);
    published.everybody_is_served("before");
    for peers in [PUBLISHED, INSIDE] {
        let fault = published.inject(&kind(peers[0]).and(peers[1]));
        published.everybody_finds(&fault, error);
        fault.heal().unwrap();
        published.everybody_is_served("healed");
    }
}

#[testkit::slow_test]
fn a_dead_process_behind_dnat_refuses_whichever_address_was_named() {
    dead_by_either_name(Fault::dead_process, "p", Translator::Nft, ErrorKind::ConnectionRefused);
}

#[testkit::slow_test]
fn a_dead_host_behind_dnat_is_silent_whichever_address_was_named() {
    dead_by_either_name(Fault::dead_host, "h", Translator::Nft, ErrorKind::TimedOut);
}

#[test]
fn a_machine_named_without_a_port_is_dead_to_those_who_come_by_its_published_address() {
    let published = Published::new("m", Translator::Nft);
    published.everybody_is_served("before");
    let fault = published.inject(&Fault::dead_host("10.62.0.2").and("fd62::2"));
    published.everybody_finds(&fault, ErrorKind::TimedOut);
    fault.heal().unwrap();
    published.everybody_is_served("healed");
}

#[testkit::slow_test]
fn the_iptables_of_old_translate_too() {
    dead_by_either_name(Fault::dead_process, "o", Translator::OldIptables, ErrorKind::ConnectionRefused);
}

/// As behind a Kubernetes `NodePort`: the peer knows its clients by an address of the host, and the host alone knows both.
#[test]
fn where_both_ends_are_translated_the_peer_loses_its_connections_too() {
    let published = Published::new("b", Translator::Nft);
    let masquerade = "add table ip m; add chain ip m out { type nat hook postrouting priority 100; }; \
                      add rule ip m out ip daddr 10.62.0.2 masquerade";
    let host = published.name("host");
    assert!(Command::new("ip").args(["netns", "exec", &host, "nft", masquerade]).status().unwrap().success());
    let connect = || TcpStream::connect(PUBLISHED[0]).unwrap();
    for kind in [Fault::dead_process as fn(&'static str) -> Fault, Fault::rebooted] {
        let clients: Vec<_> = (0..8).map(|_| published.netns("client").run(connect).unwrap()).collect();
        let fault = published.inject(&kind("10.62.0.2:2380"));
        assert_eq!(
            fault.notes(),
            ["a server also listens on [fd62::2]:2380, which the fault does not affect; add that address as a peer"]
        );
        let left = ["netns", "exec", &published.name("inside"), "ss", "-Htn", "state", "established"];
        let left = Command::new("ip").args(left).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&left.stdout), "");
        drop((fault, clients));
    }
}

/// Nobody but the host knows whose socket it is that has not been read.
#[test]
fn a_client_that_waits_for_a_peer_to_read_hears_of_its_death() {
    let published = Published::without_server("w", Translator::Nft);
    let listener = published.netns("inside").run(|| TcpListener::bind(INSIDE[0])).unwrap().unwrap();
    let client = published.netns("client");
    let mut stream = client.run(|| TcpStream::connect(PUBLISHED[0])).unwrap().unwrap();
    stream.set_nonblocking(true).unwrap();
    // The server never reads, so the buffers of both kernels fill up.
    let (server, _) = listener.accept().unwrap();
    while stream.write(&[0; 0x2000]).is_ok() {}
    server.peek(&mut [0]).unwrap();
    let _fault = Fault::dead_process(PUBLISHED[0]).require_hits(false).inject(&client).unwrap();
    assert_eq!(stream.write(b"!").unwrap_err().kind(), ErrorKind::ConnectionReset);
}
