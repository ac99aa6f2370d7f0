//! Which sockets the judge asks for, and what it derives from them before the commit.

use std::time::Duration;

use super::case::{Owner, TO_SERVER, client, fault, flow, in_state, ip, orphan, server, socket};
use crate::fault::{Connections, Fault, Kind, Proto};
use crate::inject::evidence::witness::judge::{Flow, SocketTable};
use crate::linux::netlink::sockets::Socket;
use crate::linux::netlink::sockets::TcpState::{CloseWait, FinWait1, LastAck, SynReceived, SynSent};

fn dead_server() -> Fault {
    fault(Kind::DeadHost, "10.0.0.2:80")
}

fn health_check() -> Socket {
    socket(Owner::Test, "10.0.0.1:62500>10.0.0.2:80")
}

fn accepted_health_check() -> Socket {
    socket(Owner::Server, "10.0.0.2:80>10.0.0.1:62500")
}

fn unrelated() -> Socket {
    socket(Owner::Client, "10.0.0.1:40000>10.0.0.3:80")
}

#[test]
fn a_flow_has_no_zone() {
    let link_local = socket(Owner::Client, "[fe80::1%2]:40000>[fe80::2%2]:80");
    assert_eq!(Flow::sent_by(&link_local), flow("[fe80::1]:40000>[fe80::2]:80"));
}

#[test]
fn a_client_is_a_program_with_an_open_connection_to_the_peer() {
    for (name, socket, fault, expected) in [
        ("established", client(), dead_server(), true),
        ("connecting", in_state(SynSent, client()), dead_server(), true),
        ("closed by the server", in_state(CloseWait, client()), dead_server(), false),
        ("not accepted", orphan(SynReceived, client()), dead_server(), false),
        ("the peer's own end", server(), dead_server(), false),
        ("a health check", health_check(), dead_server(), false),
        ("a fault for UDP", client(), Fault { proto: Proto::Udp, ..dead_server() }, false),
        ("a fault for new connections", client(), Fault { connections: Connections::New, ..dead_server() }, false),
    ] {
        assert_eq!(SocketTable::of(&[socket]).clients(&fault).len(), usize::from(expected), "{name}");
    }
}

#[test]
fn only_idle_connections_without_a_peer_are_forgotten() {
    let other_end = socket(Owner::Server, "10.0.0.3:80>10.0.0.1:40000");
    for (name, sockets, is_kept) in [
        ("a bystander", vec![unrelated()], false),
        ("a bystander with both ends", vec![unrelated(), other_end], false),
        ("a client", vec![client()], true),
        ("the peer's own end", vec![server()], true),
        ("another port of the peer", vec![socket(Owner::Client, "10.0.0.1:40000>10.0.0.2:81")], true),
        ("closed", vec![orphan(FinWait1, unrelated())], true),
        ("closed at the other end", vec![unrelated(), orphan(FinWait1, other_end)], true),
        ("waiting for an ACK", vec![Socket { unsent: 1, ..unrelated() }], true),
    ] {
        let mut table = SocketTable::of(&sockets);
        let restless = table.restless_hosts();
        table.forget_idle_bystanders(&dead_server());
        assert_eq!(table.get(Flow::sent_by(&sockets[0])).is_some(), is_kept, "{name}");
        assert_eq!(table.restless_hosts(), restless, "{name}");
    }
}

#[test]
fn a_stale_sender_is_closed_or_retransmits() {
    assert_eq!(SocketTable::of(&[client()]).stale_senders(), [].into());
    let others = [Socket { is_retransmitting: true, ..client() }, orphan(FinWait1, server())];
    assert_eq!(SocketTable::of(&others).stale_senders(), [flow(TO_SERVER), flow(TO_SERVER).reversed()].into());
}

#[test]
fn the_other_ends_of_the_peers_open_connections_are_searched_for() {
    let missing = SocketTable::of(&[server()]).missing_clients(&dead_server());
    assert_eq!(missing, [(ip("10.0.0.1"), vec![client().ends()])].into());
    for (name, sockets) in [
        ("both ends are known", vec![server(), client()]),
        ("a client", vec![client()]),
        ("a closed connection", vec![orphan(FinWait1, server())]),
        ("a health check", vec![accepted_health_check()]),
    ] {
        assert!(SocketTable::of(&sockets).missing_clients(&dead_server()).is_empty(), "{name}");
    }
}

#[test]
fn a_connection_that_its_client_has_closed_is_searched_for_only_if_there_is_no_other() {
    let earlier = in_state(CloseWait, socket(Owner::Server, "10.0.0.2:80>10.0.0.1:40001"));
    let missing = SocketTable::of(&[earlier, server()]).missing_clients(&dead_server());
    assert_eq!(missing, [(ip("10.0.0.1"), vec![client().ends()])].into());
    assert_eq!(SocketTable::of(&[earlier]).missing_clients(&dead_server()).len(), 1);
}

#[test]
fn another_namespace_adds_only_what_the_target_lacks() {
    let on_loopback = socket(Owner::Client, "127.0.0.1:40000>127.0.0.1:80");
    let mut table = SocketTable::of(&[server()]);
    table.add_linked(&[on_loopback, in_state(LastAck, server())]);
    table.add_other_ends(&[client(), unrelated()]);
    for (socket, is_kept) in [(server(), true), (client(), true), (on_loopback, false), (unrelated(), false)] {
        assert_eq!(table.get(Flow::sent_by(&socket)) == Some(&socket), is_kept, "{socket:?}");
    }
}

#[test]
fn the_commit_waits_until_a_delayed_ack_has_been_sent() {
    let unacknowledged = |socket| Socket { unsent: 1, ..socket };
    let has_received = |socket| Socket { received: 1, ms_since_received: 20, ..socket };
    let on_slow_link = Socket { ack_delay: Duration::from_millis(160), ..client() };
    for (name, sockets, expected_ms) in [
        ("an idle connection", vec![client()], 0),
        ("unacknowledged data", vec![unacknowledged(client())], 70),
        ("an unacknowledged FIN", vec![unacknowledged(orphan(FinWait1, client()))], 0),
        ("the same, before a program closes the socket", vec![unacknowledged(in_state(LastAck, client()))], 0),
        ("data for a connection that is not accepted", vec![unacknowledged(orphan(SynReceived, server()))], 0),
        ("data from a sender that is not visible", vec![has_received(client())], 50),
        ("the same on a slow link", vec![has_received(on_slow_link)], 170),
        ("the same with unacknowledged data", vec![unacknowledged(has_received(on_slow_link))], 170),
        ("data that its sender has an ACK for", vec![has_received(client()), server()], 0),
        ("another connection", vec![unacknowledged(unrelated())], 0),
        ("a health check", vec![unacknowledged(health_check()), unacknowledged(accepted_health_check())], 0),
    ] {
        let time = SocketTable::of(&sockets).time_until_acknowledged(&dead_server());
        assert_eq!(time.as_millis(), expected_ms, "{name}");
    }
}
