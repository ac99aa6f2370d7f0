//! Whether a program has noticed that a fault has ended its connection.

use std::collections::HashSet;

use super::case::{Owner, client, in_state, orphan, process_of, server, socket};
use super::{DEAD_PROCESS, HUNG, on_client};
use crate::fault::Kind;
use crate::inject::evidence::witness::judge::{EndedClient, has_read_eof};
use crate::linux::net::ended_socket::EndedSocket;
use crate::linux::netlink::sockets::Socket;
use crate::linux::netlink::sockets::TcpState::{CloseWait, Closed, Established};

fn ended() -> EndedClient {
    let at_start = Socket { written: 5, received: 5, ..client() };
    EndedClient { process: process_of(at_start.inode).unwrap(), connections: [(at_start.inode, at_start)].into() }
}

#[test]
fn a_close_shows_in_the_descriptors() {
    assert!(!ended().has_closed_any(&[client().inode].into()));
    assert!(ended().has_closed_any(&[server().inode].into()));

    let mut with_pool = ended();
    let second = socket(Owner::Client, "10.0.0.1:40001>10.0.0.2:80");
    with_pool.connections.insert(second.inode, second);
    assert!(with_pool.has_closed_any(&[client().inode].into()));
}

/// A keepalive can time out under a fault that closes no connection.
#[test]
fn the_last_state_of_a_vanished_socket_is_awaited() {
    for kind in [DEAD_PROCESS, Kind::DeadHost, HUNG] {
        assert_eq!(on_client(kind).before(client()).vanished_cookies(), [client().cookie], "{kind:?}");
        assert!(on_client(kind).throughout(client()).vanished_cookies().is_empty(), "{kind:?}, still open");
        assert!(on_client(kind).reset(client()).vanished_cookies().is_empty(), "{kind:?}, still held");
    }
}

#[test]
fn a_fin_is_noticed_once_it_is_read() {
    assert!(has_read_eof(&in_state(CloseWait, client())));
    assert!(!has_read_eof(&Socket { has_unread_fin: true, ..in_state(CloseWait, client()) }));
    assert!(!has_read_eof(&client()));
}

#[test]
fn a_reset_is_noticed_by_a_read_or_a_write() {
    let untouched = EndedSocket { has_error: true, has_unread: false, received: 5, written: 5 };
    for (name, now, expected) in [
        ("the error is read", EndedSocket { has_error: false, ..untouched }, true),
        ("a FIN before the reset is read", EndedSocket { received: 6, ..untouched }, true),
        ("a FIN before the reset is unread", EndedSocket { received: 6, has_unread: true, ..untouched }, false),
        ("a write has caused the reset", EndedSocket { written: 6, ..untouched }, true),
        ("nothing is read", untouched, false),
    ] {
        assert_eq!(ended().has_used(client().inode, &now), expected, "{name}");
    }
}

#[test]
fn a_reconnect_is_a_socket_that_is_newer_than_the_heal() {
    let new = socket(Owner::Client, "10.0.0.1:40001>10.0.0.2:80");
    let of_other_program = socket(Owner::Test, "10.0.0.1:40001>10.0.0.2:80");
    let accepted = Socket { cookie: 1, ..socket(Owner::Server, "10.0.0.2:80>10.0.0.1:40001") };
    let old = orphan(Closed, client());
    let health_check = socket(Owner::Client, "10.0.0.1:62500>10.0.0.2:80");
    let probe = socket(Owner::Client, "10.0.0.1:62250>10.0.0.2:80");
    let to_other_server = socket(Owner::Client, "10.0.0.1:40001>10.0.0.3:80");
    for (name, recent, expected) in [
        ("only the old connection", vec![old], false),
        ("an open connection", vec![old, new], true),
        ("a closed connection", vec![orphan(Closed, new)], true),
        ("a connection with the old addresses", vec![Socket { cookie: 2, ..old }], true),
        ("only the server's end is left", vec![orphan(Closed, accepted)], true),
        ("another program's connection", vec![of_other_program, accepted], false),
        ("another program's connection to another host", vec![of_other_program], false),
        ("the same, before the server accepts it", vec![of_other_program, orphan(Established, accepted)], false),
        ("a health check", vec![orphan(Closed, health_check)], false),
        ("a verifying probe", vec![orphan(Closed, probe)], false),
        ("a connection to another server", vec![to_other_server], false),
    ] {
        let held = HashSet::from([new.inode]);
        let at_heal = ended().cookies(&[old]);
        assert_eq!(ended().may_have_new_connection(&recent, &held, &at_heal), expected, "{name}");
    }
}
