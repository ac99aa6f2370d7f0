//! What counts as a hit. Each row is a situation and its witnesses, as [`Case::judge`] lists them.

mod case;
mod closes;
mod hush;
mod sockets;
mod waiting;

use std::time::Duration;

use self::case::{Case, FROM_SERVER, Owner, TO_SERVER, client, flow, in_state, ip, orphan, server, socket};
use super::{Activity, Recording, without_sockets};
use crate::fault::{Code, Connections, Direction, Kind, OpenConnections, ProgramScope, ResolvedScope};
use crate::id::ProcessId;
use crate::inject::evidence::witness::name::Witness;
use crate::linux::netlink::sockets::TcpState::{CloseWait, FinWait1, FinWait2, LastAck, SynReceived, SynSent};
use crate::linux::netlink::sockets::{Socket, TcpTimer};

const DEAD_PROCESS: Kind = Kind::DeadProcess(OpenConnections::Fin);
const HUNG: Kind = Kind::HungProcess(None);
const NONE: &str = "";

#[track_caller]
fn check(rows: Vec<(&str, Case, &str)>) {
    for (name, case, expected) in rows {
        assert_eq!(case.judge(), expected, "{name}");
    }
}

fn on_client(kind: Kind) -> Case {
    Case::new("10.0.0.1", kind, "10.0.0.2:80")
}

fn on_server(kind: Kind) -> Case {
    Case::new("10.0.0.2", kind, "10.0.0.2:80")
}

/// Both ends are in the target.
fn on_both(kind: Kind) -> Case {
    Case::new("10.0.0.1 10.0.0.2", kind, "10.0.0.2:80")
}

fn dead_host() -> Case {
    Case::new("10.0.0.1", Kind::DeadHost, "10.0.0.2")
}

fn written(bytes: u64, socket: Socket) -> Socket {
    Socket { written: bytes, ..socket }
}

fn received(bytes: u64, socket: Socket) -> Socket {
    Socket { received: bytes, ..socket }
}

#[test]
fn a_connect_or_a_datagram_is_a_hit() {
    let multicast = |from: &str| dead_host().new_flow(&format!("{from}:5000>239.1.1.1:5000"));
    let to_itself = || Case::new("10.0.0.2", Kind::DeadHost, "10.0.0.2");
    check(vec![
        ("an idle client", dead_host().throughout(client()), NONE),
        (
            "a client that waits for its connect",
            dead_host().after(in_state(SynSent, client())).new_flow(TO_SERVER),
            "client",
        ),
        (
            "a client that uses another address",
            dead_host().after(socket(Owner::Client, "10.0.0.1:40000>10.0.0.3:80")),
            NONE,
        ),
        (
            "the program of a `command` health check",
            dead_host().after(socket(Owner::Test, TO_SERVER)).new_flow(TO_SERVER),
            "test",
        ),
        ("a client that has given up", dead_host().new_flow(TO_SERVER), "local"),
        (
            "a client on loopback",
            Case::new("10.0.0.1", DEAD_PROCESS, "127.0.0.1:80").new_flow("127.0.0.1:40000>127.0.0.1:80"),
            "local",
        ),
        (
            "a client that cannot be inspected",
            dead_host().after(socket(Owner::Hidden, TO_SERVER)).new_flow(TO_SERVER),
            "local",
        ),
        ("a client on another machine", on_server(DEAD_PROCESS).new_flow(TO_SERVER), "10.0.0.1"),
        (
            "a connect that began just after the commit",
            dead_host().throughout(in_state(SynSent, client())).new_flow(TO_SERVER),
            "client",
        ),
        ("a packet from the peer names its receiver", dead_host().throughout(client()).new_flow(FROM_SERVER), "client"),
        (
            "the same, from another port of the peer",
            on_client(DEAD_PROCESS).new_flow("10.0.0.2:40001>10.0.0.1:81"),
            "local",
        ),
        (
            "a repeated SYN-ACK",
            on_server(Kind::DeadHost).before(orphan(SynReceived, server())).new_flow(FROM_SERVER),
            NONE,
        ),
        (
            "a client of a dead host's own server",
            to_itself()
                .after(socket(Owner::Client, "10.0.0.2:40000>10.0.0.2:80"))
                .new_flow("10.0.0.2:40000>10.0.0.2:80"),
            "client",
        ),
        (
            "the reply to that client",
            to_itself()
                .after(socket(Owner::Client, "10.0.0.2:40000>10.0.0.2:80"))
                .new_flow("10.0.0.2:80>10.0.0.2:40000"),
            "client",
        ),
        (
            "a client whose port is not ephemeral",
            on_server(DEAD_PROCESS).new_flow("10.0.0.1:700>10.0.0.2:80"),
            "10.0.0.1",
        ),
        ("an unrelated multicast", multicast("10.0.0.3"), NONE),
        (
            "a multicast that a program has joined",
            multicast("10.0.0.3").with(|case| case.groups.extend([ip("239.1.1.1")])),
            "10.0.0.3",
        ),
        ("a multicast from the target", multicast("10.0.0.1"), "local"),
        ("a multicast from the peer", multicast("10.0.0.2"), "10.0.0.2"),
    ]);
}

#[test]
fn data_is_a_hit_unless_it_may_be_older_than_the_fault() {
    let stuck = Socket { is_retransmitting: true, ..written(5, client()) };
    let unacknowledged = Socket { unsent: 5, ..written(5, client()) };
    let waited = |socket| {
        let case = dead_host().throughout(socket).data(TO_SERVER);
        case.with(|case| case.start.written_before_wait.extend([(flow(TO_SERVER), 5)]))
    };
    let owes_ack = Socket { ms_since_received: 69, ..received(5, client()) };
    let has_acknowledged = Socket { ms_since_received: 70, ..owes_ack };
    check(vec![
        ("a request", dead_host().throughout(client()).data(TO_SERVER), "client"),
        ("an event from the server", dead_host().throughout(client()).data(FROM_SERVER), "client"),
        ("a client that has exited", dead_host().before(client()).hits_are_optional().data(TO_SERVER), "local"),
        ("a connection that was already stuck", dead_host().throughout(stuck).data(TO_SERVER), NONE),
        (
            "a busy client whose request or reply is lost",
            dead_host()
                .hits_are_optional()
                .throughout(Socket { unsent: 5, ..owes_ack })
                .data(TO_SERVER)
                .data(FROM_SERVER),
            "client",
        ),
        ("data that the wait has brought no ACK for", waited(unacknowledged), NONE),
        (
            "data that was written after that ACK",
            waited(Socket { acknowledged: 5, ..written(9, unacknowledged) }),
            "client",
        ),
        (
            "another write to a stuck connection",
            dead_host().before(stuck).after(written(6, stuck)).data(TO_SERVER),
            "client",
        ),
        ("a close of it", dead_host().before(stuck).after(written(6, orphan(FinWait1, stuck))).data(TO_SERVER), NONE),
        (
            "data that waited for its ACK",
            dead_host().hits_are_optional().throughout(unacknowledged).data(TO_SERVER),
            NONE,
        ),
        (
            "the same, if the commit has waited for ACKs",
            dead_host().throughout(unacknowledged).data(TO_SERVER),
            "client",
        ),
        (
            "the same, if the fault passes ACKs",
            on_client(HUNG).hits_are_optional().throughout(unacknowledged).data(TO_SERVER),
            "client",
        ),
        (
            "data for which the client owed an ACK",
            dead_host().hits_are_optional().throughout(owes_ack).data(FROM_SERVER),
            NONE,
        ),
        (
            "data after the client's ACK",
            dead_host().hits_are_optional().throughout(has_acknowledged).data(FROM_SERVER),
            "client",
        ),
        (
            "the same, but the ACK was still due at the commit",
            dead_host()
                .hits_are_optional()
                .throughout(has_acknowledged)
                .data(FROM_SERVER)
                .with(|case| case.start.listing_delay = std::time::Duration::from_millis(1)),
            NONE,
        ),
        (
            "the first data for the client",
            dead_host().hits_are_optional().throughout(client()).data(FROM_SERVER),
            "client",
        ),
    ]);
}

#[test]
fn a_connection_that_was_closed_before_the_fault_is_no_hit() {
    let half_closed = || on_both(Kind::DeadHost).throughout(in_state(FinWait2, client()));
    let linked = || on_server(Kind::DeadHost).with(|case| case.start.linked_addresses.extend([ip("10.0.0.1")]));
    let without_socket = |kind| on_client(kind).data(FROM_SERVER);
    let changed = |change: fn(&mut Case)| without_socket(Kind::DeadHost).with(change);
    check(vec![
        ("the client had closed", dead_host().before(orphan(FinWait1, client())).data(TO_SERVER), NONE),
        ("the server had closed", dead_host().throughout(in_state(CloseWait, client())).data(FROM_SERVER), NONE),
        ("both had closed", dead_host().throughout(in_state(LastAck, client())).close(TO_SERVER), NONE),
        (
            "the client had only shut down its sending side",
            half_closed().data(FROM_SERVER).throughout(in_state(CloseWait, server())),
            "client",
        ),
        ("the client's socket was gone", without_socket(Kind::DeadHost), NONE),
        ("the same, under dead-process", without_socket(DEAD_PROCESS), NONE),
        (
            "the same, with a listing from before the commit",
            without_socket(DEAD_PROCESS).with(|case| case.start.stale_senders = Some([].into())),
            NONE,
        ),
        ("the same, under unreachable", without_socket(Kind::Unreachable(Code::Host)), NONE),
        ("the same, in a linked namespace", linked().throughout(server()).data(FROM_SERVER), NONE),
        ("the same, in a partition", changed(|case| case.fault.direction = Direction::From), NONE),
        ("the same, on a host with NAT", changed(|case| case.start.is_behind_nat = true), NONE),
        ("the same, behind DNAT", without_socket(Kind::DeadHost).through_dnat("10.0.0.9:8080"), NONE),
        ("the sender's socket was gone", dead_host().data(TO_SERVER), NONE),
        ("the reset from a missing socket", dead_host().close(TO_SERVER), NONE),
        (
            "a connection that the fault has reset at once, however young it was",
            on_client(DEAD_PROCESS).data(TO_SERVER).with(|case| case.start.stale_senders = Some([].into())),
            "local",
        ),
        (
            "a retransmission that the fault has reset at once",
            on_client(DEAD_PROCESS)
                .data(TO_SERVER)
                .with(|case| case.start.stale_senders = Some([flow(TO_SERVER)].into())),
            NONE,
        ),
        (
            "a live sender that has got stuck since",
            on_client(DEAD_PROCESS)
                .data(TO_SERVER)
                .throughout(Socket { is_retransmitting: true, ..client() })
                .with(|case| case.start.stale_senders = Some([].into())),
            NONE,
        ),
        // In these cases, the connection may have been opened during the fault without a trace.
        ("the fault accepts connections", without_socket(HUNG), "local"),
        ("the fault flaps", changed(|case| case.start.activity = Activity::Flapping), "local"),
        ("the fault spares new connections", changed(|case| case.fault.connections = Connections::Open), "local"),
        // A documented limit.
        (
            "another machine repeats data from a closed socket",
            on_server(Kind::DeadHost).throughout(server()).data(TO_SERVER),
            "10.0.0.1",
        ),
    ]);
}

#[test]
fn an_ack_is_a_hit_only_for_data_that_was_sent_during_the_fault() {
    let from_peer = || dead_host().before(written(5, received(5, client())));
    check(vec![
        ("a keepalive", from_peer().after(written(5, received(5, client()))).bare_ack(TO_SERVER), NONE),
        ("a delayed ACK", from_peer().after(written(5, received(5, client()))).bare_ack(FROM_SERVER), NONE),
        (
            "the ACK for new data from the peer",
            from_peer().after(written(5, received(6, client()))).bare_ack(TO_SERVER),
            "client",
        ),
        (
            "the ACK for a new request",
            from_peer().after(written(6, received(5, client()))).bare_ack(FROM_SERVER),
            "client",
        ),
        (
            "the ACK for a new connection's request",
            dead_host().after(written(1, client())).bare_ack(FROM_SERVER),
            "client",
        ),
        (
            "the ACK for a new connection's reply",
            dead_host().after(received(1, client())).bare_ack(TO_SERVER),
            "client",
        ),
    ]);
}

#[test]
fn a_close_is_a_hit_only_if_the_client_notices_it() {
    let with_fin = |has_unread_fin, socket| Socket { has_unread_fin, ..in_state(CloseWait, socket) };
    let hidden = socket(Owner::Hidden, TO_SERVER);
    let health_check = socket(Owner::Client, "10.0.0.1:62500>10.0.0.2:80");
    let probe = socket(Owner::Client, "10.0.0.1:62250>10.0.0.2:80");
    check(vec![
        ("the server closes an idle connection", dead_host().throughout(client()).close(FROM_SERVER), NONE),
        ("the fault has sent FIN", on_client(DEAD_PROCESS).before(client()).after(with_fin(true, client())), "client?"),
        ("the fault has sent RST", on_client(DEAD_PROCESS).hits_are_optional().reset(client()), "client?"),
        (
            "a hidden client has not read the FIN",
            on_client(DEAD_PROCESS).before(hidden).after(with_fin(true, hidden)),
            NONE,
        ),
        (
            "a hidden client has read the FIN",
            on_client(DEAD_PROCESS).before(hidden).after(with_fin(false, hidden)),
            "local",
        ),
        ("a hidden client was reset", on_client(DEAD_PROCESS).reset(hidden), NONE),
        ("the fault has ended a health check", on_client(DEAD_PROCESS).reset(health_check), NONE),
        ("the fault has ended a verifying probe", on_client(DEAD_PROCESS).reset(probe), NONE),
        (
            "the server had closed before",
            on_both(DEAD_PROCESS).reset(client()).before(orphan(FinWait1, server())),
            NONE,
        ),
        // A documented limit.
        ("another machine only reads the close", on_server(DEAD_PROCESS).reset(server()), NONE),
    ]);
}

#[test]
fn a_clients_own_close_is_a_hit_only_if_it_awaits_the_answer_or_has_noticed_the_fault() {
    let closes = |kind| on_client(kind).before(client()).close(TO_SERVER);
    let unread_fin = Socket { unread: 1, ..received(1, client()) };
    let after_ms = |ms_since_received| Socket { ms_since_received, ..client() };
    let with_probes = Socket { unanswered_probes: 3, ..client() };
    let half_closed = in_state(FinWait1, client());
    check(vec![
        ("an idle client exits", closes(Kind::DeadHost).after(orphan(FinWait1, client())), NONE),
        ("the same, under another kind", closes(HUNG).destroyed(client()), NONE),
        ("the same, on another machine", on_server(Kind::DeadHost).throughout(server()).close(TO_SERVER), NONE),
        ("it aborts the connection", closes(Kind::DeadHost).destroyed(client()), NONE),
        ("it shuts down its sending side and waits", closes(Kind::DeadHost).after(half_closed), "client"),
        (
            "it gives up waiting",
            closes(Kind::DeadHost).seen_half_closed(TO_SERVER).after(orphan(FinWait1, client())),
            "client",
        ),
        ("it had shut down before the fault", dead_host().throughout(half_closed).close(TO_SERVER), NONE),
        ("it then misses the server's close", dead_host().throughout(half_closed).close(FROM_SERVER), "client"),
        ("the kernel has given up on keepalives", closes(Kind::DeadHost).destroyed(with_probes), "client"),
        ("it exits before that", closes(Kind::DeadHost).after(orphan(FinWait1, with_probes)), NONE),
        ("the same, with unread data", closes(Kind::DeadHost).destroyed(Socket { unread: 1, ..with_probes }), NONE),
        ("it has read the fault's FIN", closes(DEAD_PROCESS).destroyed(received(1, client())), "client"),
        (
            "the same, while its FIN is on the way",
            closes(DEAD_PROCESS).after(orphan(LastAck, received(1, client()))),
            "client",
        ),
        ("it has not read the fault's FIN", closes(DEAD_PROCESS).destroyed(unread_fin), NONE),
        ("the same, while its FIN is on the way", closes(DEAD_PROCESS).after(orphan(LastAck, unread_fin)), NONE),
        ("it reacts to the fault's RST", closes(DEAD_PROCESS).destroyed(after_ms(250)), "client"),
        ("it closes long after the RST", closes(DEAD_PROCESS).destroyed(after_ms(251)), NONE),
        ("the last state of its socket is unknown", closes(DEAD_PROCESS), NONE),
    ]);
}

#[test]
fn a_nated_flow_belongs_to_the_sockets_at_its_ends() {
    let published = || Case::new("10.0.0.9", Kind::DeadHost, "10.0.0.9:8080").through_dnat("10.0.0.9:8080");
    let dialled = socket(Owner::Client, "10.0.0.1:40000>10.0.0.9:8080");
    check(vec![
        ("data from the backend", published().data(FROM_SERVER), "10.0.0.1"),
        ("data to the backend", published().data(TO_SERVER), "10.0.0.1"),
        ("a client whose socket is visible", published().throughout(dialled).data(FROM_SERVER), "client"),
        ("a client that had closed", published().throughout(orphan(FinWait1, dialled)).data(TO_SERVER), NONE),
        (
            "a client of the published port reads the backend's FIN",
            on_client(DEAD_PROCESS).through_dnat("10.0.0.9:8080").before(dialled).destroyed(received(1, dialled)),
            "client",
        ),
    ]);
}

#[test]
fn a_server_that_connects_to_itself_is_no_witness() {
    let between = |one, other| {
        on_both(Kind::DeadHost)
            .throughout(socket(one, TO_SERVER))
            .throughout(socket(other, FROM_SERVER))
            .data(TO_SERVER)
    };
    let with_server_sockets = |sockets: &[Socket]| {
        let inodes = sockets.iter().map(|socket| socket.inode).collect();
        between(Owner::Client, Owner::Server).with(|case| case.start.server_sockets = inodes)
    };
    let scope = ResolvedScope { program: ProgramScope::Pid(ProcessId(2)), id: 1 };
    check(vec![
        ("one process", between(Owner::Server, Owner::Server), NONE),
        ("two processes of the server", with_server_sockets(&[client(), server()]), NONE),
        ("another program", with_server_sockets(&[server()]), "client"),
        ("the server as the client of another program", with_server_sockets(&[client()]), "client"),
        ("two programs that cannot be inspected", between(Owner::Hidden, Owner::Hidden), "local"),
        ("a test with its own server", between(Owner::Test, Owner::Test), "test"),
        (
            "the program of a scope",
            between(Owner::Server, Owner::Server).with(|case| case.fault.scope = Some(scope)),
            "server",
        ),
    ]);
}

#[test]
fn the_connect_of_a_failed_process_is_a_hit_only_if_another_program_listens_for_it() {
    let dials = || on_both(DEAD_PROCESS).outgoing("10.0.0.2:40000>10.0.0.1:81");
    let own_listener = dials().running(Owner::Server, "10.0.0.1:81");
    let inode = socket(Owner::Server, "10.0.0.1:81>10.0.0.2:40000").inode;
    check(vec![
        ("another program", dials().running(Owner::Client, "10.0.0.1:81"), "client"),
        ("no listener, or one on another machine", dials(), NONE),
        ("a listener at another address", dials().running(Owner::Client, "10.0.0.2:81"), NONE),
        ("the process itself", own_listener.with(|case| case.start.server_sockets.extend([inode])), NONE),
    ]);
}

#[test]
fn an_arp_request_is_a_hit_only_if_nothing_else_can_have_caused_it() {
    let with_timer = |timer, socket| Socket { timer: Some((timer, Duration::ZERO)), ..socket };
    let connecting = with_timer(TcpTimer::Retransmission, in_state(SynSent, client()));
    let asks = || dead_host().arp("10.0.0.1");
    check(vec![
        ("the first connect", asks(), "local"),
        ("the first connect of another machine", on_server(Kind::DeadHost).arp("10.0.0.1"), "10.0.0.1"),
        ("beside an idle connection", asks().throughout(client()), "local"),
        ("a connect that began just after the commit", asks().throughout(connecting), "local"),
        (
            "beside an idle connection that is visible",
            on_both(Kind::DeadHost).arp("10.0.0.1").throughout(client()).throughout(server()),
            "local",
        ),
        ("a probe for a duplicate address", dead_host().arp("0.0.0.0"), NONE),
        ("for a closing connection", asks().before(orphan(FinWait1, client())), NONE),
        ("for traffic that is no hit", asks().throughout(client()).bare_ack(TO_SERVER), NONE),
        ("for a health check", asks().with(|case| case.recording.check_senders.extend([ip("10.0.0.1")])), NONE),
        // Documented limits: the request may also come from a connect.
        ("beside a connection with keepalives", asks().throughout(with_timer(TcpTimer::Keepalive, client())), NONE),
        (
            "beside a connection that is not visible",
            on_server(Kind::DeadHost).arp("10.0.0.1").throughout(server()),
            NONE,
        ),
    ]);
}

/// The search for a process reads the descriptors of all others.
#[test]
fn no_process_is_searched_for_in_vain() {
    assert_eq!(dead_host().throughout(client()).data(TO_SERVER).searched_sockets(), 1);
    assert_eq!(dead_host().throughout(in_state(CloseWait, client())).data(TO_SERVER).searched_sockets(), 0);
    assert_eq!(on_client(Kind::Hush).running(Owner::Server, "10.0.0.2:80").searched_sockets(), 0);
}

#[test]
fn without_sockets_only_new_flows_count() {
    let case = dead_host().new_flow("10.0.0.3:40000>10.0.0.2:80").data(TO_SERVER).close(TO_SERVER).arp("10.0.0.1");
    assert_eq!(without_sockets(&case.recording), [Witness::at(ip("10.0.0.3"))].into());
}

#[test]
fn a_recording_is_empty_without_flows_and_arp_requests() {
    assert!(Recording::default().is_empty());
    assert!(!dead_host().arp("10.0.0.1").recording.is_empty());
    assert!(!dead_host().bare_ack(TO_SERVER).recording.is_empty());
}
