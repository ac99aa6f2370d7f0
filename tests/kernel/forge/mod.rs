//! Open connections are ended as their peer would, seen from the client. Needs root and a kernel with nftables.

mod killed;
mod net;
mod sockets;

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use playdead::linux::net::tcp_kill;
use playdead::linux::net::tcp_kill::{CloseResult, Ending, How};
use playdead::linux::net::veth::Hops;
use playdead::linux::netns::NetNs;
use playdead::linux::sysctl;
use socket2::SockRef;
use testkit::{DEADLINE, tcp};

use self::net::{Net, PORT};

const PEERS: [&str; 2] = ["10.77.0.2", "fd77::2"];

fn at(peer: &str) -> SocketAddr {
    SocketAddr::new(peer.parse().unwrap(), PORT)
}

fn ending(client: &TcpStream, how: How) -> Ending {
    Ending {
        peer: client.peer_addr().unwrap(),
        client: client.local_addr().unwrap(),
        how,
        translated: None,
        is_outgoing: false,
    }
}

/// Ends them from within `ns`, whose own sockets tell the windows.
fn end(ns: &NetNs, endings: &[Ending], limit: Duration) -> Vec<(Ending, CloseResult)> {
    tcp_kill::end(ns, endings, &tcp::connections(ns), &Hops::new(), limit).unwrap()
}

/// Reads in the background until EOF or an error.
fn read_to_end(stream: &TcpStream) -> JoinHandle<Result<(), ErrorKind>> {
    let mut stream = stream.try_clone().unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    thread::spawn(move || std::io::copy(&mut stream, &mut std::io::sink()).map(drop).map_err(|error| error.kind()))
}

/// Ends one connection. The client must have the FIN or RST when the call returns.
fn check(ns: &NetNs, client: &mut TcpStream, how: How) {
    assert_eq!(end(ns, &[ending(client, how)], DEADLINE)[0].1, CloseResult::Ended);
    let expected = if how == How::Fin { Ok(()) } else { Err(ErrorKind::ConnectionReset) };
    assert_eq!(tcp::drain(client).1, expected);
}

/// After a FIN of a dead process one write still succeeds, and what it draws fails the next.
fn check_writes(client: &mut TcpStream) {
    let error = tcp::write_after_eof(client);
    assert!(matches!(error, ErrorKind::BrokenPipe | ErrorKind::ConnectionReset), "{error:?}");
}

#[test]
fn from_the_clients_namespace_an_idle_client_reads_end_of_file() {
    for peer in PEERS {
        let net = Net::wire();
        let (mut client, _server) = net.pair(at(peer));
        net.silence_at_client(at(peer).ip());
        check(&net.client, &mut client, How::Fin);
        check_writes(&mut client);
    }
}

#[test]
fn from_the_peers_namespace_an_idle_client_reads_end_of_file() {
    for peer in PEERS {
        let net = Net::wire();
        let (mut client, _server) = net.pair(at(peer));
        net.silence_at_peer();
        check(&net.peer, &mut client, How::Fin);
        check_writes(&mut client);
    }
}

#[test]
fn from_a_router_an_idle_client_reads_end_of_file() {
    for peer in ["10.77.2.1", "fd77:2::1"] {
        let net = Net::routed();
        let (mut client, _server) = net.pair(at(peer));
        check(net.router.as_ref().unwrap(), &mut client, How::Fin);
    }
}

#[test]
fn a_reset_is_a_reset_from_either_side() {
    for peer in PEERS {
        let net = Net::wire();
        let listener = net.listen(at(peer));
        for ns in [&net.client, &net.peer] {
            let mut client = net.connect(at(peer));
            let _server = listener.accept().unwrap();
            check(ns, &mut client, How::Reset);
        }
    }
}

#[test]
fn link_local_ends_are_told_apart_by_their_scope() {
    let net = Net::wire();
    let index = net.client.run(|| nix::net::if_::if_nametoindex("eth0")).unwrap().unwrap();
    let peers = net.peer.run(|| nix::net::if_::if_nametoindex("eth0")).unwrap().unwrap();
    let address = |scope| std::net::SocketAddrV6::new("fe80::2".parse().unwrap(), PORT, 0, scope).into();
    let listener = net.listen(address(peers));
    for (ns, scope) in [(&net.client, index), (&net.peer, peers)] {
        let client = net.connect(address(index));
        let _server = listener.accept().unwrap();
        let watcher = read_to_end(&client);
        let mut ending = ending(&client, How::Fin);
        let SocketAddr::V6(end_of_client) = &mut ending.client else { unreachable!() };
        end_of_client.set_scope_id(scope);
        assert_eq!(end(ns, &[ending], DEADLINE)[0].1, CloseResult::Ended);
        assert_eq!(watcher.join().unwrap(), Ok(()));
    }
}

#[test]
fn both_ends_may_be_on_loopback() {
    for peer in ["127.0.0.1", "::1"] {
        let net = Net::wire();
        let listener = net.client.run(|| std::net::TcpListener::bind(at(peer))).unwrap().unwrap();
        let mut client = net.connect(at(peer));
        let _server = listener.accept().unwrap();
        check(&net.client, &mut client, How::Fin);
    }
}

#[test]
fn a_firewall_that_drops_invalid_segments_does_not_help_the_client() {
    for peer in PEERS {
        let net = Net::wire();
        net.drop_invalid_at_client();
        let listener = net.listen(at(peer));
        for ns in [&net.client, &net.peer] {
            let mut client = net.connect(at(peer));
            let _server = listener.accept().unwrap();
            check(ns, &mut client, How::Fin);
        }
    }
}

#[test]
fn nor_does_it_help_a_server_that_was_called() {
    for (peer, here) in [("10.77.0.2", "10.77.0.1:2379"), ("fd77::2", "[fd77::1]:2379")] {
        let net = Net::wire();
        net.drop_invalid_at_client();
        let listener = net.client.run(|| std::net::TcpListener::bind(here)).unwrap().unwrap();
        for ns in [&net.client, &net.peer] {
            let other = net.peer.run(|| TcpStream::connect(here)).unwrap().unwrap();
            assert_eq!(other.local_addr().unwrap().ip(), at(peer).ip());
            let mut client = listener.accept().unwrap().0;
            check(ns, &mut client, How::Fin);
        }
    }
}

#[test]
fn a_client_that_is_read_to_reads_all_that_came_and_then_end_of_file() {
    for (peer, at_client) in PEERS.iter().flat_map(|peer| [(peer, true), (peer, false)]) {
        let net = Net::wire();
        let (mut client, mut server) = net.pair(at(peer));
        thread::spawn(move || while server.write_all(&[7; 4096]).is_ok() {});
        client.read_exact(&mut vec![0; 1 << 20]).unwrap();
        let reader = read_to_end(&client);
        if at_client {
            net.silence_at_client(at(peer).ip());
        } else {
            net.silence_at_peer();
        }
        let ns = if at_client { &net.client } else { &net.peer };
        assert_eq!(end(ns, &[ending(&client, How::Fin)], DEADLINE)[0].1, CloseResult::Ended);
        assert_eq!(reader.join().unwrap(), Ok(()));
    }
}

#[test]
fn a_client_that_writes_is_cut_off_whether_the_refusal_or_the_end_comes_first() {
    let net = Net::wire();
    let (mut client, mut server) = net.pair(at(PEERS[0]));
    let ending = ending(&client, How::Fin);
    let writing = thread::spawn(move || {
        loop {
            if let Err(error) = client.write_all(&[7; 64]) {
                return error.kind();
            }
            thread::sleep(Duration::from_micros(200));
        }
    });
    server.read_exact(&mut [0; 4096]).unwrap();
    thread::spawn(move || while server.read(&mut [0; 4096]).is_ok_and(|length| length > 0) {});
    net.silence_at_client(at(PEERS[0]).ip());
    let outcome = end(&net.client, &[ending], DEADLINE)[0].1;
    let error = writing.join().unwrap();
    assert_ne!(outcome, CloseResult::NoAnswer);
    assert!(matches!(error, ErrorKind::BrokenPipe | ErrorKind::ConnectionReset), "{error:?}");
}

#[test]
fn a_peer_that_tells_nothing_is_not_waited_for_and_the_client_is_asked() {
    for peer in PEERS {
        let net = Net::wire();
        let (mut client, _server) = net.pair(at(peer));
        net.silence_at_client(at(peer).ip());
        net.deafen_peer();
        // Waiting for this limit would exceed the timeout of the test.
        let limit = Duration::from_secs(3600);
        assert_eq!(end(&net.client, &[ending(&client, How::Fin)], limit)[0].1, CloseResult::EndedByChallenge);
        assert_eq!(tcp::drain(&mut client), (0, Ok(())));
        check_writes(&mut client);
    }
}

#[testkit::slow_test]
fn a_thousand_connections_end_in_one_go() {
    for peer in PEERS {
        let net = Net::wire();
        let listener = net.listen(at(peer));
        let mut pairs = Vec::new();
        for _ in 0..1000 {
            let (client, server) = (net.connect(at(peer)), listener.accept().unwrap().0);
            // Closed, they would go on to repeat their FINs to a silent peer for a minute, a thousand at one instant, which is
            // more than the processor's backlog takes (`net.core.netdev_max_backlog`): other tests would lose packets.
            for end in [&client, &server] {
                SockRef::from(end).set_linger(Some(Duration::ZERO)).unwrap();
            }
            pairs.push((client, server));
        }
        let endings: Vec<_> = pairs.iter().map(|(client, _)| ending(client, How::Fin)).collect();
        net.silence_at_client(at(peer).ip());
        let outcomes = end(&net.client, &endings, DEADLINE);
        assert!(outcomes.iter().all(|(_, outcome)| *outcome == CloseResult::Ended));
        assert!(outcomes.iter().map(|(ending, _)| ending).eq(&endings));
        for (mut client, mut server) in pairs {
            client.set_nonblocking(true).unwrap();
            assert_eq!(client.read(&mut [0; 8]).unwrap(), 0);
            server.set_read_timeout(Some(DEADLINE)).unwrap();
            assert_eq!(server.read(&mut [0; 8]).unwrap_err().kind(), ErrorKind::ConnectionReset);
        }
    }
}

#[test]
fn a_reset_that_reflects_the_mark_of_the_probe_is_captured() {
    let net = Net::wire();
    sysctl::set(&net.client, &[("ipv4/fwmark_reflect", "1")]).unwrap();
    let gone = Ending {
        peer: at(PEERS[0]),
        client: "10.77.0.1:9".parse().unwrap(),
        how: How::Fin,
        translated: None,
        is_outgoing: false,
    };
    net.deafen_peer();
    assert_eq!(end(&net.client, &[gone], DEADLINE)[0].1, CloseResult::AlreadyGone);
}

#[test]
fn a_connection_that_is_gone_or_was_ended_before_is_told_from_one_that_does_not_answer() {
    let net = Net::wire();
    let (half, server) = net.pair(at(PEERS[0]));
    server.shutdown(Shutdown::Write).unwrap();
    let strange = |client: &str| Ending {
        peer: at(PEERS[0]),
        client: client.parse().unwrap(),
        how: How::Fin,
        translated: None,
        is_outgoing: false,
    };
    let endings = [strange("10.77.0.1:9"), ending(&half, How::Fin)];
    let mut outcomes = end(&net.client, &endings, DEADLINE);
    outcomes.extend(end(&net.client, &[strange("10.77.0.99:9")], Duration::from_millis(600)));
    let outcomes: Vec<_> = outcomes.iter().map(|(_, outcome)| *outcome).collect();
    // A client ignores a second FIN without a word; who has sent one before is known by its socket.
    assert_eq!(outcomes, [CloseResult::AlreadyGone, CloseResult::Ended, CloseResult::NoAnswer]);
}
