//! Under `hush`, only what a stopped server's host sends is a hit.

use super::case::{Case, FROM_SERVER, Owner, client, in_state, orphan, server};
use super::{NONE, check, on_client};
use crate::fault::Kind;
use crate::inject::netns::processes::implied;
use crate::linux::netlink::sockets::Socket;
use crate::linux::netlink::sockets::TcpState::{Closing, FinWait1, FinWait2, LastAck};

const AT: &str = "10.0.0.2:80";

fn hush() -> Case {
    on_client(Kind::Hush)
}

#[test]
fn a_refusal_or_reset_is_a_hit_unless_the_server_is_running() {
    let localhost = || {
        let case = Case::new("127.0.0.1 ::1", Kind::Hush, "127.0.0.1:80,[::1]:80");
        case.by_name().stopped(Owner::Server, "127.0.0.1:80")
    };
    let restarted = || localhost().listening(Owner::Test, "127.0.0.1:80", 7..10);
    let started = || hush().listening(Owner::Server, AT, 3..10);
    let from_unbound = "[::1]:80>[::1]:40000";
    check(vec![
        ("a stopped server", hush().stopped(Owner::Server, AT).new_flow(FROM_SERVER), "local"),
        ("a running server has forgotten a connection", hush().running(Owner::Server, AT).new_flow(FROM_SERVER), NONE),
        (
            "one of its two sockets is being closed",
            hush().running(Owner::Server, AT).stopped(Owner::Test, AT).in_second(5).new_flow(FROM_SERVER),
            "local",
        ),
        ("a refusal at ::1 before the stop", localhost().in_second(2).new_flow(from_unbound), NONE),
        ("the same, just before the stop", localhost().in_second(4).new_flow(from_unbound), "local"),
        ("the same, after the stop", localhost().in_second(6).new_flow(from_unbound), "local"),
        ("the same, before a restart", restarted().in_second(6).new_flow(from_unbound), "local"),
        ("the same, after a restart", restarted().in_second(8).new_flow(from_unbound), NONE),
        ("a refusal before the first start", started().in_second(1).new_flow(FROM_SERVER), "local"),
        ("a reset after the first start", started().in_second(5).new_flow(FROM_SERVER), NONE),
        ("another kind of fault", on_client(Kind::DeadHost).running(Owner::Server, AT).new_flow(FROM_SERVER), "local"),
        // Documented limits.
        ("a server that is not visible", hush().new_flow(FROM_SERVER), "local"),
        ("another process keeps the listening socket", hush().running(Owner::Test, AT).new_flow(FROM_SERVER), NONE),
    ]);
}

#[test]
fn a_packet_belongs_to_the_server_at_its_source() {
    let two_servers = || {
        let case = Case::new("10.0.0.1", Kind::Hush, "10.0.0.2:80,10.0.0.3:81");
        case.running(Owner::Server, AT).stopped(Owner::Server, "10.0.0.3:81")
    };
    let two_ports = || {
        let case = Case::new("10.0.0.1", Kind::Hush, "10.0.0.2:80,10.0.0.2:81");
        case.running(Owner::Server, AT).stopped(Owner::Server, "10.0.0.2:81")
    };
    let loopback = |own: &str, peers: &str| {
        Case::new(own, Kind::Hush, peers).running(Owner::Server, "127.0.0.1:80").new_flow("[::1]:80>[::1]:40000")
    };
    let localhost = "127.0.0.1:80,[::1]:80";
    let related = || hush().peer(implied("10.0.0.4:90".parse().unwrap()));
    let from_related = "10.0.0.4:90>10.0.0.1:40000";
    check(vec![
        ("the running one of two servers", two_servers().new_flow(FROM_SERVER), NONE),
        ("the stopped one", two_servers().new_flow("10.0.0.3:81>10.0.0.1:40000"), "local"),
        ("the running one of two ports", two_ports().new_flow(FROM_SERVER), NONE),
        ("an ICMP error from the running server's host", two_servers().new_flow("10.0.0.2:771>10.0.0.1:0"), NONE),
        ("an ICMP error from a host with a stopped server", two_ports().new_flow("10.0.0.2:771>10.0.0.1:0"), "local"),
        ("a related port of a running server", related().running(Owner::Server, AT).new_flow(from_related), NONE),
        ("a related port of a stopped server", related().stopped(Owner::Server, AT).new_flow(from_related), "local"),
        ("an address of its name that it has not bound", loopback("127.0.0.1 ::1", localhost).by_name(), NONE),
        ("an address of its name on another host", loopback("127.0.0.1", localhost).by_name(), "local"),
        ("an address that was named separately", loopback("127.0.0.1 ::1", localhost), "local"),
        (
            "an address of another name",
            loopback("127.0.0.1 ::1", localhost)
                .by_name()
                .with(|case| case.fault.peers[1].label = Some("other".into())),
            "local",
        ),
    ]);
}

#[test]
fn a_fin_is_a_hit_if_a_client_has_waited_for_it() {
    let stopped = || hush().stopped(Owner::Server, AT).close(FROM_SERVER);
    let before_stop = || hush().stopped(Owner::Server, AT).in_second(2).close(FROM_SERVER);
    let closing = |unsent, ms_from_data_to_ack| Socket { unsent, ms_from_data_to_ack, ..orphan(Closing, server()) };
    let half_closed = [orphan(LastAck, server()), in_state(FinWait2, client())];
    check(vec![
        (
            "a stopped server",
            stopped().throughout(client()).before_heal(&[orphan(FinWait1, server())]),
            "client (close)",
        ),
        ("a client that is also refused", stopped().new_flow("10.0.0.2:80>10.0.0.1:40001"), "local"),
        ("a running server", hush().running(Owner::Server, AT).throughout(client()).close(FROM_SERVER), NONE),
        ("the client has closed first", stopped().before_heal(&[orphan(LastAck, server())]), NONE),
        ("the client has closed right after the reply", stopped().before_heal(&[closing(1, 50)]), NONE),
        ("the client has given up", stopped().before_heal(&[closing(1, 51)]), "local (close)"),
        ("the client has not received everything", stopped().before_heal(&[closing(2, 0)]), "local (close)"),
        ("the client has only shut down its sending side", stopped().before_heal(&half_closed), "local (close)"),
        ("the client has closed its own connection", hush().stopped(Owner::Server, AT).before(client()), NONE),
        ("a graceful stop, and the client waits", before_stop().throughout(client()), "client (close)"),
        ("a graceful stop, and the client has given up", before_stop().before_heal(&[closing(1, 51)]), "local (close)"),
        ("a request before the stop, whose socket is gone", before_stop(), NONE),
        ("a close at the stop, whose socket is gone", stopped(), "local (close)"),
        ("the server cannot be inspected", hush().running(Owner::Hidden, AT).close(FROM_SERVER), NONE),
        // Documented limits.
        (
            "the client has shut down its sending side, waited and closed",
            stopped().before_heal(&[orphan(LastAck, server()), orphan(FinWait2, client())]),
            NONE,
        ),
        (
            "the server is not visible, and the client waits",
            hush().throughout(client()).close(FROM_SERVER),
            "client (close)",
        ),
        ("the server is not visible, and the client has closed", hush().before(client()).close(FROM_SERVER), NONE),
    ]);
}
