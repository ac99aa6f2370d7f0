//! A dead or partitioned machine forwards nothing.

use playdead::{Fault, Netns, Partition};
use testkit::cli::timeless;
use testkit::flow::Flow;
use testkit::net::{At, Segment, at_port, ip, ip_batch, wait_until_up};
use testkit::nft::load_dry_run;

testkit::shell_tests!();

const CUT: [[bool; 2]; 2] = [[false; 2]; 2];

fn dead_gateway() -> Fault {
    Fault::dead_host("10.98.0.254").and("fd98::254")
}

/// An IPv4 and an IPv6 flow from the client to the server behind the router.
fn flows(segment: &Segment) -> [Flow; 2] {
    at_port(9000).map(|server| Flow::open(&segment.client(), server, &segment.netns(At::Peer), server))
}

fn delivered(flows: &[Flow; 2]) -> [[bool; 2]; 2] {
    flows.each_ref().map(Flow::delivers)
}

#[testkit::slow_test]
fn a_dead_gateway_forwards_nothing_in_either_direction() {
    let segment = Segment::routed();
    let flows = flows(&segment);
    let with_client = dead_gateway().with("10.98.0.1/32".parse().unwrap()).with("fd98::1/128".parse().unwrap());
    for at in [At::Client, At::Router] {
        for fault in [dead_gateway(), with_client.clone()] {
            let injected = segment.inject(at, &fault);
            assert_eq!(delivered(&flows), CUT, "{fault:?} at {at:?}");
            let notes = injected.notes().concat();
            assert!(notes.contains(if at == At::Client { "is a gateway" } else { "stops forwarding" }), "{notes}");
            injected.heal().unwrap();
            for flow in &flows {
                flow.wait_until_it_works();
            }
        }
    }
    ip(&["-n", &segment.name(At::Switch), "link", "set", "r", "nomaster"]);
    assert_eq!(delivered(&flows), CUT);
}

#[test]
fn a_gateway_that_is_not_in_the_neighbour_cache_delivers_nothing_either() {
    let segment = Segment::routed();
    let flows = flows(&segment);
    ip(&["-n", &segment.name(At::Client), "neigh", "flush", "all"]);
    let _fault = segment.inject(At::Client, &dead_gateway());
    assert_eq!(delivered(&flows), CUT);
}

#[test]
fn a_fault_on_a_port_of_the_gateway_or_for_another_client_spares_forwarded_traffic() {
    let segment = Segment::routed();
    let flows = flows(&segment);
    let with_other = Fault::dead_host("10.98.0.254").with("10.98.0.7/32".parse().unwrap());
    for at in [At::Client, At::Router] {
        for fault in [Fault::dead_host("10.98.0.254:9000"), with_other.clone(), Fault::dead_host("127.0.0.9")] {
            let _fault = segment.inject(at, &fault);
            assert_eq!(delivered(&flows), [[true; 2]; 2], "{fault:?} at {at:?}");
        }
    }
}

#[test]
fn a_dead_alias_on_the_loopback_device_does_not_stop_forwarding() {
    let segment = Segment::routed();
    let flows = flows(&segment);
    ip(&["-n", &segment.name(At::Router), "addr", "add", "10.9.9.9/32", "dev", "lo"]);
    let _fault = segment.inject(At::Router, &Fault::dead_host("10.9.9.9"));
    assert_eq!(delivered(&flows), [[true; 2]; 2]);
}

#[test]
fn traffic_fails_over_to_another_gateway() {
    let segment = Segment::routed();
    let [client, router] = [At::Client, At::Router].map(|at| segment.name(at));
    let [flow, _] = flows(&segment);
    let _fault = segment.inject(At::Client, &Fault::dead_host("10.98.0.254"));
    assert_eq!(flow.delivers(), [false; 2]);
    ip(&["-n", &client, "link", "add", "backup", "up", "type", "veth", "peer", "name", "backup", "netns", &router]);
    ip_batch(&router, "link set backup up\naddr add 10.97.0.254/24 dev backup\nroute add 10.98.0.1 via 10.97.0.1");
    ip_batch(&client, "addr add 10.97.0.1/24 dev backup\nroute replace default via 10.97.0.254");
    wait_until_up(&client, "backup");
    flow.wait_until_it_works();
}

#[test]
fn a_partitioned_gateway_forwards_nothing_to_or_from_the_other_side() {
    let segment = Segment::routed();
    let flows = flows(&segment);
    let [client, router] = [At::Client, At::Router].map(|at| Netns::named(&segment.name(at)).unwrap());
    let _fault = Partition::new().group([&client]).group([&router]).require_hits(false).inject().unwrap();
    assert_eq!(delivered(&flows), CUT);
}

#[test]
fn the_dry_run_for_a_gateway_loads_as_the_same_rules() {
    let segment = Segment::routed();
    for at in [At::Client, At::Router] {
        let fault = "dead-host 10.98.0.254 fd98::254";
        segment.pin_link_local(at);
        load_dry_run(&segment.netns(at), &segment.playdead(at, &format!("{fault} --dry-run")));
        let loaded = timeless(&segment.listed(at));
        segment.heal(at);
        segment.playdead(at, fault);
        assert_eq!(timeless(&segment.listed(at)), loaded);
        segment.heal(at);
    }
}
