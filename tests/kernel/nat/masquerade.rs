//! Faults in a namespace that masquerades or redirects traffic.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use playdead::Fault;
use testkit::cli::timeless;
use testkit::flow::Flow;
use testkit::net::view::BRIEF;
use testkit::net::{At, Segment, at_port, host_fault, ip_batch, port_fault};
use testkit::nft::{load_dry_run, replace_unloadable};
use testkit::{eventually, tcp};

testkit::shell_tests!();

const PORT: u16 = 9000;

/// The service addresses `10.97.0.2` and `fd97::2` lead to the peer, which sees only the router's address there.
/// The router's own flows use `snat`, because a sender gets EPERM if its masqueraded packet is rerouted to `lo`.
const MASQUERADE: &str = "table inet nat {
  chain service { ip daddr 10.97.0.2 dnat ip to 10.99.0.2; ip6 daddr fd97::2 dnat ip6 to fd99::2; }
  chain pre { type nat hook prerouting priority -100; jump service; }
  chain out { type nat hook output priority -100; jump service; }
  chain post {
    type nat hook postrouting priority 100
    ip saddr 10.98.0.254 ip daddr 10.99.0.2 snat ip to 10.99.0.254
    ip6 saddr fd98::254 ip6 daddr fd99::2 snat ip6 to fd99::254
    oifname eth0 masquerade
  }
}";

fn masquerading() -> Segment {
    let segment = Segment::routed();
    segment.nft(At::Router, MASQUERADE);
    ip_batch(&segment.name(At::Router), "route add 10.97.0.2 dev eth1\nroute add fd97::2 dev eth1");
    segment
}

fn service(port: u16) -> [SocketAddr; 2] {
    ["10.97.0.2", "fd97::2"].map(|address| SocketAddr::new(address.parse().unwrap(), port))
}

fn flows(segment: &Segment, from: At, dialed: [SocketAddr; 2]) -> [Flow; 2] {
    let served = at_port(dialed[0].port());
    [0, 1].map(|family| Flow::open(&segment.netns(from), dialed[family], &segment.netns(At::Peer), served[family]))
}

fn with_host(fault: Fault, number: u8) -> Fault {
    fault.with(format!("10.98.0.{number}/32").parse().unwrap()).with(format!("fd98::{number}/128").parse().unwrap())
}

#[test]
fn with_matches_the_client_before_it_is_masqueraded() {
    let segment = masquerading();
    let of_client = [flows(&segment, At::Client, at_port(PORT)), flows(&segment, At::Client, service(PORT + 1))];
    let of_router = [flows(&segment, At::Router, service(PORT + 2))];
    let cases = [
        (1, of_client.as_flattened(), of_router.as_flattened()),
        (254, of_router.as_flattened(), of_client.as_flattened()),
    ];
    for (number, cut, spared) in cases {
        let fault = segment.inject(At::Router, &with_host(host_fault(Fault::dead_host), number));
        for (index, flow) in cut.iter().enumerate() {
            assert_eq!(flow.delivers(), [false; 2], "flow {index} of host {number}");
        }
        for flow in spared {
            flow.wait_until_it_works();
        }
        fault.heal().unwrap();
        for flow in cut {
            flow.wait_until_it_works();
        }
    }
}

#[test]
fn the_first_packet_of_a_masqueraded_connection_does_not_reach_the_server() {
    let segment = masquerading();
    let server = segment.netns(At::Peer).run(|| std::net::UdpSocket::bind(("::", PORT))).unwrap().unwrap();
    let _fault = segment.inject(At::Router, &with_host(host_fault(Fault::dead_host), 1));
    for dialed in [at_port(PORT), service(PORT)].concat() {
        segment.datagrams(dialed).send(b"?").unwrap();
    }
    assert_eq!(testkit::receive(&server, BRIEF), Err(ErrorKind::WouldBlock));
}

#[testkit::slow_test]
fn loss_applies_to_both_directions_of_masqueraded_traffic() {
    let segment = masquerading();
    let all = [flows(&segment, At::Client, at_port(PORT)), flows(&segment, At::Client, service(PORT + 1))];
    let lose_all = |peer| Fault::lossy(peer, 100.0);
    let of_client = lose_all([10, 98, 0, 1].into()).and("fd98::1");
    for fault in [host_fault(lose_all), with_host(host_fault(lose_all), 1), of_client] {
        let injected = segment.inject(At::Router, &fault);
        for (index, flow) in all.as_flattened().iter().enumerate() {
            assert_eq!(flow.delivers(), [false; 2], "flow {index} under {fault:?}");
        }
        injected.heal().unwrap();
        for flow in all.as_flattened() {
            flow.wait_until_it_works();
        }
    }
}

#[test]
fn a_hung_process_sends_no_reply_to_a_masqueraded_client() {
    let segment = masquerading();
    let flows = flows(&segment, At::Client, service(PORT));
    let _fault = segment.inject(At::Router, &with_host(port_fault(PORT, Fault::hung_process), 1));
    assert_eq!(flows.each_ref().map(Flow::delivers), [[true, false]; 2]);
}

#[test]
fn a_local_peer_fails_for_clients_that_are_redirected_to_it() {
    let segment = Segment::new();
    let chain = |hook| {
        format!(
            "chain {hook} {{ type nat hook {hook} priority -100; udp dport 9001-9002 dnat ip to 10.99.0.2:{PORT}; }}"
        )
    };
    segment.nft(At::Peer, &format!("table ip ports {{ {}; {}; }}", chain("prerouting"), chain("output")));
    for (from, port) in [(At::Client, 9001), (At::Peer, 9002)] {
        let flow = Flow::open(&segment.netns(from), at_port(port)[0], &segment.netns(At::Peer), at_port(PORT)[0]);
        let served = at_port(PORT)[0];
        for (fault, expected) in [(Fault::hung_process(served), [true, false]), (Fault::dead_host(served), [false; 2])]
        {
            let injected = segment.inject(At::Peer, &fault);
            assert_eq!(flow.delivers(), expected, "{fault:?} from {from:?}");
            injected.heal().unwrap();
            flow.wait_until_it_works();
        }
    }
}

const PROXY_PORT: u16 = 15001;
/// Connections from this source port stand for the proxy's own, which are not redirected.
const UPSTREAM_PORT: u16 = 15002;

fn redirect_by_nft(segment: &Segment) {
    let rule = format!("tcp dport {PORT} tcp sport != {UPSTREAM_PORT} redirect to {PROXY_PORT}");
    segment.nft(
        At::Client,
        &format!("table inet mesh {{ chain out {{ type nat hook output priority -100; {rule}; }}; }}"),
    );
}

fn redirect_by_legacy_iptables(segment: &Segment) {
    for program in ["iptables-legacy", "ip6tables-legacy"] {
        let rule = format!("-p tcp --dport {PORT} ! --sport {UPSTREAM_PORT} -j REDIRECT --to-ports {PROXY_PORT}");
        segment.inside(At::Client, &["sh", "-c", &format!("{program} -t nat -A OUTPUT {rule}")]);
    }
}

fn connect_as_proxy(segment: &Segment, server: SocketAddr) -> Result<(), ErrorKind> {
    let open = || socket2::Socket::new(socket2::Domain::for_address(server), socket2::Type::STREAM, None);
    let socket = segment.client().run(open).unwrap().unwrap();
    let source = if server.is_ipv4() { "10.99.0.1" } else { "fd99::1" };
    socket.bind(&SocketAddr::new(source.parse().unwrap(), UPSTREAM_PORT).into()).unwrap();
    socket.connect_timeout(&server.into(), BRIEF).map_err(|error| error.kind())
}

fn assert_exchange(client: &mut TcpStream, proxy: &mut TcpStream) {
    client.write_all(b"?").unwrap();
    proxy.read_exact(&mut [0]).unwrap();
    proxy.write_all(b"!").unwrap();
    assert_eq!(tcp::read(client), Ok(1));
}

#[test]
fn a_sidecar_proxy_stays_reachable_and_only_its_own_connections_fail() {
    let faults = [
        (host_fault(Fault::dead_host), ErrorKind::TimedOut),
        (port_fault(PORT, Fault::dead_process), ErrorKind::ConnectionRefused),
    ];
    for redirect in [redirect_by_nft, redirect_by_legacy_iptables] {
        for (fault, error) in &faults {
            let segment = Segment::new();
            redirect(&segment);
            let _server = segment.netns(At::Peer).run(|| TcpListener::bind(("::", PORT))).unwrap().unwrap();
            let proxy = segment.client().run(|| TcpListener::bind(("::", PROXY_PORT))).unwrap().unwrap();
            let connect =
                |server| (eventually("the proxy accepts", || segment.try_connect(server)), proxy.accept().unwrap().0);
            let open = at_port(PORT).map(connect);
            let injected = segment.inject(At::Client, fault);
            assert!(injected.notes().concat().contains("REDIRECT"), "{:?}", injected.notes());
            for (mut client, mut proxy) in open.into_iter().chain(at_port(PORT).map(connect)) {
                assert_exchange(&mut client, &mut proxy);
            }
            assert_eq!(at_port(PORT).map(|server| connect_as_proxy(&segment, server)), [Err(*error); 2], "{fault:?}");
        }
    }
}

#[testkit::slow_test]
fn the_dry_run_behind_nat_loads_as_the_same_rules() {
    let segment = Segment::new();
    segment.nft(At::Switch, MASQUERADE);
    redirect_by_nft(&segment);
    for at in [At::Switch, At::Client] {
        for fault in ["dead-host", "dead-process", "rebooted", "lossy --percent 5"] {
            let fault = format!("{fault} 10.99.0.2:80 [fd99::2]:80 --with 10.99.0.1,fd99::1");
            let text = segment.playdead(at, &format!("{fault} --dry-run"));
            load_dry_run(&segment.netns(at), &text);
            let loaded = timeless(&segment.listed(at));
            segment.playdead(at, "heal --no-require-hits");
            segment.playdead(at, &fault);
            assert_eq!(timeless(&replace_unloadable(&segment.listed(at), &text)), loaded, "{fault} at {at:?}");
            segment.playdead(at, "heal --no-require-hits");
        }
    }
}
