//! Plans faults for described namespaces.

use super::*;
use crate::fault::NoteKind::{Advice, Bystander, Caveat, Difference, Gap, Tip};
use crate::fault::{NoteKind, OpenConnections, SocketOwner, parse_peers, short_list};
use crate::id::ProcessId;
use crate::linux::snapshot::description::{Description, HIDDEN_PROCESS, TEST_PROCESS};

const DEAD_PROCESS: Kind = Kind::DeadProcess(OpenConnections::Fin);
const SERVER: ProcessId = ProcessId(7);
const OTHER: ProcessId = ProcessId(8);

/// A request and its fault, for peers that are literal addresses.
pub(super) fn requested(kind: Kind, peers: &str) -> (FaultRequest, Fault) {
    let request = FaultRequest::new(kind, parse_peers(peers).unwrap());
    let peers = request.peers.iter().flat_map(|peer| peer.known_addresses().unwrap()).collect();
    let fault = unnamed_fault(&request, peers, "2026-01-01T00:00:00.000000000Z".into());
    (request, fault)
}

fn try_plan(host: &Description, kind: Kind, peers: &str) -> Result<Draft> {
    let (request, fault) = requested(kind, peers);
    let namespace = Namespace { label: "n1", snapshot: &host.snapshot(), nftables: Nftables(None) };
    plan(&request, Resolved { peers: fault.peers, ..Resolved::default() }, fault.since, namespace)
}

/// What a plan must contain. Each note is given by its kind and a part of its text.
#[derive(Default)]
struct Expected {
    peers: &'static str,
    connects_to: &'static str,
    opened_connections: &'static str,
    owner: &'static str,
    notes: Vec<(NoteKind, &'static str)>,
}

fn opened_connections(fault: &Fault) -> String {
    let connections = fault.opened_connections.iter().map(|(own, other)| format!("{own}>{other}"));
    connections.collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn check(case: &str, host: &Description, kind: Kind, peers: &str, expected: &Expected) {
    let Draft { fault, facts, notes, .. } = try_plan(host, kind, peers).unwrap();
    let without_labels = |peers: &[ResolvedPeer]| {
        let peers = peers.iter().map(|peer| ResolvedPeer { label: None, ..peer.clone() }.to_string());
        peers.collect::<Vec<_>>().join(" ")
    };
    let owner = match facts.processes {
        None => String::new(),
        Some(SocketOwner::Cgroup(cgroup)) => cgroup.path,
        Some(SocketOwner::Users(_)) => "user".into(),
        Some(SocketOwner::Moved { .. }) => "moved".into(),
        Some(SocketOwner::SharedUsers(_, endpoints)) => format!("user to {}", short_list(endpoints)),
    };
    assert_eq!(without_labels(&fault.peers), expected.peers, "{case}: peers");
    assert_eq!(without_labels(&fault.connects_to), expected.connects_to, "{case}: connects to");
    assert_eq!(opened_connections(&fault), expected.opened_connections, "{case}: opened connections");
    assert_eq!(owner, expected.owner, "{case}: owner");

    assert_eq!(notes.len(), expected.notes.len(), "{case}: {notes:?}");
    for (note, (kind, text)) in notes.iter().zip(&expected.notes) {
        assert!(note.kind == *kind && note.text.contains(text), "{case}: {note:?} is not {kind:?} with {text:?}");
    }
}

#[test]
fn a_local_process_is_recognized_by_the_best_evidence() {
    let host = Description::host("10.0.0.1/24");
    let member = |pid| {
        let listening = host.clone().listener(pid, "10.0.0.1:2379").listener(pid, "10.0.0.1:2380");
        listening.connection(pid, "10.0.0.1:40000>10.0.0.2:2380")
    };
    let one_port = "10.0.0.1:2379";
    let both_ports = "10.0.0.1:2379 10.0.0.1:2380";
    for (case, host, expected) in [
        (
            "own cgroup",
            member(SERVER).own_cgroup(SERVER, "etcd.service"),
            Expected { peers: both_ports, owner: "etcd.service", ..Expected::default() },
        ),
        (
            "shared user",
            member(SERVER),
            Expected {
                peers: both_ports,
                owner: "user to 10.0.0.2:2380",
                notes: vec![(Bystander, "also affected for other programs")],
                ..Expected::default()
            },
        ),
        (
            "shared user and endpoint",
            member(SERVER).connection(OTHER, "10.0.0.1:40001>10.0.0.2:2380"),
            Expected { peers: both_ports, notes: vec![(Gap, "can still reconnect")], ..Expected::default() },
        ),
        (
            "hidden",
            member(HIDDEN_PROCESS),
            Expected {
                peers: one_port,
                connects_to: one_port,
                notes: vec![(Caveat, "cannot see the peer's process"), (Gap, "the process is hidden")],
                ..Expected::default()
            },
        ),
        ("the test itself", member(TEST_PROCESS), Expected { peers: one_port, ..Expected::default() }),
        (
            "no listener",
            host.clone(),
            Expected { peers: one_port, notes: vec![(Advice, "no process is listening")], ..Expected::default() },
        ),
    ] {
        check(case, &host, DEAD_PROCESS, one_port, &expected);
    }
}

#[test]
fn a_remote_process_is_inspected_if_its_namespace_can_be_identified() {
    let client = Description::host("10.0.0.1/24");
    let member = client.clone().listener(OTHER, "0.0.0.0:2379").listener(OTHER, "0.0.0.0:2380");
    let member = member.connection(OTHER, "10.0.0.1:2380>10.0.0.2:40000");
    let idle_server = Description::host("10.0.0.2/24").listener(SERVER, "0.0.0.0:2379");
    let server = idle_server.clone().connection(SERVER, "10.0.0.2:40000>10.0.0.1:2380");

    let peers = "10.0.0.2:2379";
    let seen = || Expected {
        peers,
        connects_to: "10.0.0.2:2380",
        notes: vec![(Caveat, "outgoing connections to port 2380")],
        ..Expected::default()
    };
    let guessed = || Expected {
        peers,
        connects_to: peers,
        notes: vec![(Gap, "still connected to local port 2380"), (Caveat, "cannot see the peer's process")],
        ..Expected::default()
    };
    for (case, host, expected) in [
        (
            "plain client",
            client.linked(idle_server.clone()),
            Expected { peers, connects_to: peers, ..Expected::default() },
        ),
        ("behind a veth", member.clone().linked(server.clone()), seen()),
        ("found by its connection", member.clone().unlinked(server), seen()),
        ("same address in another network", member.clone().unlinked(idle_server), guessed()),
        ("other machine", member, guessed()),
    ] {
        check(case, &host, DEAD_PROCESS, peers, &expected);
    }
}

#[test]
fn a_hung_process_keeps_its_connections_and_the_room_in_its_queue() {
    let host = Description::host("10.0.0.1/24").listener(SERVER, "10.0.0.1:80").own_cgroup(SERVER, "web.service");
    let host = host.connection(SERVER, "10.0.0.1:40000>10.0.0.2:5432");
    let expected = Expected {
        peers: "10.0.0.1:80",
        opened_connections: "10.0.0.1:40000>10.0.0.2:5432",
        owner: "web.service",
        notes: vec![(Difference, "still executes requests")],
        ..Expected::default()
    };
    check("hung", &host, Kind::HungProcess(None), "10.0.0.1:80", &expected);
    assert_eq!(try_plan(&host, Kind::HungProcess(None), "10.0.0.1:80").unwrap().facts.accept_queue, 129);
}

#[test]
fn a_dead_host_is_a_machine() {
    let host = Description::host("10.0.0.1/24").default_route("10.0.0.254");
    let only = |peers, notes| Expected { peers, notes, ..Expected::default() };
    for (host, peer, expected) in [
        (host.clone(), "10.0.0.2", only("10.0.0.2", vec![])),
        (host.clone().neighbour("10.0.0.2 fe80::2"), "10.0.0.2", only("10.0.0.2 fe80::2", vec![])),
        (
            host.clone().neighbour("10.0.0.2 10.0.0.3"),
            "10.0.0.2",
            only("10.0.0.2", vec![(Gap, "reachable at 10.0.0.3")]),
        ),
        (host.clone().neighbour("10.0.0.254"), "10.0.0.254", only("10.0.0.254", vec![(Bystander, "is a gateway")])),
        (host.clone(), "10.0.0.254", only("10.0.0.254", vec![(Gap, "MAC address is unknown")])),
        (host.clone(), "10.9.0.1", only("10.9.0.1", vec![(Difference, "behind a router")])),
        (host.clone(), "10.0.0.0/31", only("10.0.0.0", vec![(Tip, "local addresses are excluded")])),
        (
            host.forwarding().linked(Description::host("")),
            "10.0.0.1",
            only("10.0.0.1", vec![(Caveat, "also stops forwarding")]),
        ),
    ] {
        check(peer, &host, Kind::DeadHost, peer, &expected);
    }
}

#[test]
fn a_server_that_stays_reachable_in_the_other_family_is_a_gap() {
    let client = Description::host("10.0.0.1/24 fd00::1/64");
    let server = Description::host("10.0.0.2/24 fd00::2/64").listener(SERVER, "0.0.0.0:80");
    let dual_stack = server.clone().listener(SERVER, "[::]:80");
    for (case, host, notes) in [
        ("IPv4 only", client.clone().linked(server), vec![]),
        ("behind a veth", client.linked(dual_stack.clone()), vec![(Gap, "also listens on [fd00::2]:80,")]),
        ("local", dual_stack, vec![(Gap, "also listens on [fd00::2]:80,")]),
    ] {
        check(
            case,
            &host,
            Kind::DeadHost,
            "10.0.0.2:80",
            &Expected { peers: "10.0.0.2:80", notes, ..Expected::default() },
        );
    }
}

#[test]
fn only_forged_packets_need_the_loopback_device() {
    let host = Description::host("10.0.0.1/24").without_loopback();
    assert!(try_plan(&host, Kind::DeadHost, "10.0.0.2").is_ok());
    let error = try_plan(&host, DEAD_PROCESS, "10.0.0.2:80").err().unwrap();
    assert!(error.to_string().starts_with("dead-process needs the loopback device"), "{error}");
}

#[test]
fn the_same_inputs_give_the_same_rules() {
    let host = Description::host("10.0.0.1/24").listener(SERVER, "0.0.0.0:80").listener(SERVER, "[::]:81");
    let host =
        (1..20).fold(host, |host, n| host.connection(SERVER, &format!("10.0.0.1:{}>10.0.0.{n}:5432", 40000 + n)));
    let rules = || try_plan(&host, DEAD_PROCESS, "10.0.0.1:80").unwrap().rules.to_string();
    assert_eq!(rules(), rules());
}

#[test]
fn selecting_connections_limits_a_fault_to_tcp() {
    let (request, fault) = requested(Kind::DeadHost, "10.0.0.2");
    assert_eq!(fault.proto, Proto::All);
    let request = FaultRequest { connections: Connections::New, ..request };
    assert_eq!(unnamed_fault(&request, fault.peers, fault.since).proto, Proto::Tcp);
}

#[test]
fn the_default_name_depends_on_the_request_but_not_on_implied_peers() {
    let (request, mut fault) = requested(Kind::DeadHost, "10.0.0.2");
    let name = default_name(&request, fault.digest());
    assert!(name.to_string().starts_with("dead-host-10-0-0-2-"), "{name}");
    fault.peers.push(ResolvedPeer::implied("fe80::2".parse().unwrap()));
    assert_eq!(default_name(&request, fault.digest()), name);
    fault.with.push("10.0.0.1/32".parse().unwrap());
    assert_ne!(default_name(&request, fault.digest()), name);
}

#[test]
fn a_moved_server_gets_the_sockets_that_it_has_opened_since_the_plan() {
    let planned = Description::host("10.0.0.1/24")
        .listener(SERVER, "10.0.0.1:2379")
        .connection(SERVER, "10.0.0.1:40000>10.0.0.2:2380");
    let (request, fault) = requested(Kind::HungProcess(None), "10.0.0.1:2379");
    let namespace = Namespace { label: "n1", snapshot: &planned.snapshot(), nftables: Nftables(None) };
    let resolved = Resolved { peers: fault.peers, may_move_servers: true, ..Resolved::default() };
    let Draft { mut fault, facts, .. } = plan(&request, resolved, fault.since, namespace).unwrap();
    assert!(matches!(facts.processes, Some(SocketOwner::Moved { .. })));

    let moved = planned.clone().listener(SERVER, "0.0.0.0:2380").connection(SERVER, "10.0.0.1:40001>10.0.0.3:2380");
    let snapshot = moved.snapshot();
    let found = crate::inject::netns::processes::with_sockets(&snapshot, vec![SERVER]).unwrap();
    let owner = process::include_moved(&snapshot, &found, crate::fault::ProgramSockets::default(), &mut fault).unwrap();

    let at_address = fault.peers.iter().filter(|peer| !peer.net.addr().is_loopback());
    assert_eq!(short_list(at_address.filter_map(|peer| peer.ports)), "2379,2380");
    assert_eq!(opened_connections(&fault), "10.0.0.1:40000>10.0.0.2:2380 10.0.0.1:40001>10.0.0.3:2380");
    assert!(matches!(owner, SocketOwner::Moved { connects_out: true, wildcards, .. } if wildcards.len() == 1));
}
