//! Identical faults at the same time (issue 37): each gets its own name, counts its hits and outlasts the others.

use playdead::{Fault, Netns};
use serde_json::json;
use testkit::cli::playdead;
use testkit::net::{At, Segment, targets};
use testkit::own_machine::run_cluster;
use testkit::session::Session;

const HELPERS: [&str; 2] = [include_str!("fallback.sh"), include_str!("twins.sh")];
const FALLBACK: &str = "export PLAYDEAD_KERNEL_LACKS=all\n";
const REMOTE: &str = "nodes 2; sed -i 's/netns = \"/via = \"ip netns exec /' nodes.toml\n";

#[track_caller]
fn run(script: &str) {
    run_cluster(&[&HELPERS.concat(), script].concat());
}

/// Runs the script with `$peer` across a link and on loopback, over IPv4 and IPv6, and then on an old kernel.
#[track_caller]
fn run_for_each_peer(script: &str) {
    let peers = "for peer in 10.0.0.2:7000 '[fd00::2]:7000' 127.0.0.1:7000 '[::1]:7000'";
    for kernel in ["", FALLBACK] {
        run(&format!("{kernel}serve; serve 1\n{peers}; do\n{script}\ndone"));
    }
}

#[track_caller]
fn overlap(kind: &str) {
    run_for_each_peer(&format!(r#"traffic() {{ shows {kind} "$peer"; }}; overlap traffic {kind} "$peer" --netns n1"#));
}

#[test]
fn identical_dead_hosts_overlap() {
    overlap("dead-host");
}

#[test]
fn identical_dead_processes_overlap() {
    overlap("dead-process");
}

#[test]
fn identical_hung_processes_overlap() {
    overlap("hung-process");
}

#[test]
fn identical_unreachable_faults_overlap() {
    // No router refuses what a host sends to itself.
    let script = r#"serve
for peer in 10.0.0.2:7000 '[fd00::2]:7000'; do
  traffic() { shows unreachable "$peer"; }; overlap traffic unreachable "$peer" --netns n1
done"#;
    run(script);
    run(&[FALLBACK, script].concat());
}

#[test]
fn identical_hushes_overlap() {
    // Nothing listens on port 7001.
    run_for_each_peer(r#"peer=${peer%0}1; traffic() { shows hush "$peer"; }; overlap traffic hush "$peer" --netns n1"#);
}

#[test]
fn identical_reboots_overlap() {
    run_for_each_peer(
        r#"
host=$(tr -d '[]' <<<"${peer%:*}")
for order in "a b c" "c b a"; do
  rm -f requests; mkfifo requests
  ip netns exec n1 python3 -Iuc '
import socket, sys
clients = [socket.create_connection((sys.argv[1], 7000), 10) for _ in range(3)]
print("connected")
for client in clients:
    sys.stdin.readline()
    try: client.send(b"x"); print(client.recv(9))
    except ConnectionResetError: print("reset")' "$host" <>requests >client &
  eventually grep -q connected client
  for id in a b c; do hold $id rebooted "$peer" --netns n1; done
  resets=0
  for id in $order; do
    echo >requests
    eventually awk "/reset/ { n++ } END { exit n != $((++resets)) }" client
    shows rebooted "$peer"
    finish $id
  done
  rm client
done"#,
    );
}

#[test]
fn identical_partitions_overlap() {
    let script = r"serve
# An unresolved neighbour is asked only once a second, so a short probe would send nothing.
traffic() { ip -n n1 neigh flush all; shows dead-host 10.0.0.2:7000; shows dead-host '[fd00::2]:7000'; }
overlap traffic partition n1 n2 --nodes nodes.toml";
    run(&["nodes 2\n", script].concat());
    run(&["nodes 2\n", FALLBACK, script].concat());
}

#[test]
fn each_twin_counts_each_packet_once_wherever_it_is() {
    let script = r#"serve
for place in "${PLACES[@]}"; do
  for fault in "dead-host 10.0.0.2:7000" "dead-process 10.0.0.2:7000" "lossy --percent 100 10.0.0.2:7000"; do
    for id in a b c; do hold $id $fault $place; done
    for _ in 1 2 3; do ip netns exec n1 bash -c 'echo >/dev/udp/10.0.0.2/7000'; done
    for id in c a b; do finish $id; ends 0 hits $id; says "matched 3 packets to the peer and 0 from it"; done
  done
done"#;
    run(&["eventually reachable\n", script].concat());
    run(&["eventually reachable\n", FALLBACK, script].concat());
}

#[test]
fn each_twin_counts_what_a_local_process_sends() {
    let script = r#"eventually reachable
as_server="setpriv --reuid 4242 --regid 4242 --clear-groups"
spawn 1 server $as_server /usr/bin/python3 -Ic 'import socket, time; s = socket.create_server(("", 7000)); time.sleep(999)'
eventually ip netns exec n1 grep -qi ':1b58 ' /proc/net/tcp
for id in a b c; do hold $id dead-process 127.0.0.1:7000 --netns n1; done
sent=0
for id in a c b; do
  for host in 10.0.0.2 127.0.0.1; do ip netns exec n1 $as_server bash -c "echo >/dev/udp/$host/9"; done
  finish $id; ends 0 hits $id; says "matched 0 packets to the peer and $((sent += 2)) from it"
done
ends 0 ip netns exec n2 nstat -asz UdpNoPorts; [[ $said =~ UdpNoPorts\ +0 ]]"#;
    run(script);
    run(&[FALLBACK, script].concat());
}

#[test]
fn a_twin_counts_the_connections_that_another_fault_drops() {
    run(r#"serve
for fault in "dead-host --connections new" "hung-process --backlog 0"; do
  for id in a b; do hold $id $fault 10.0.0.2:7000 --netns n1; done
  for _ in 1 2 3; do playdead probe --from n1 10.0.0.2:7000 --only poll-connect --timeout 100ms; done
  finish a; finish b
done"#);
}

#[test]
fn injecting_a_twin_is_no_hit_for_the_first_fault() {
    run(r"
ip -n n1 route add 10.9.0.0/24 via 10.0.0.2
for fault in dead-host dead-process rebooted; do
  for peer in 10.0.0.2 10.9.0.1; do
    [ $fault != dead-process ] || peer+=:7000
    for id in a b; do hold $id $fault $peer --netns n1; done
    finish a 3; finish b 3
  done
done");
}

#[test]
fn commands_that_start_at_the_same_time_all_run() {
    let script = r#"nodes 2
for fault in "dead-host 10.0.0.2 --netns n1" "partition n1 n2 --nodes nodes.toml" "dead-host 10.0.0.2 --netns n1 --at"; do
  for _ in 1 2 3; do
    at=; [[ $fault != *--at ]] || at=$(date -u -d '1 second' +%FT%T.%NZ)
    for id in a b c d; do start $id $fault $at; done
    for id in a b c d; do runs $id; done
    is_intact
    for id in a b c d; do ip -n n1 neigh flush all; ends 1 ip netns exec n1 ping -c1 -W0.1 10.0.0.2; finish $id; done
    has_suffixes ""
  done
done"#;
    run(script);
    run(&[FALLBACK, script].concat());
}

#[test]
fn flaps_slow_faults_and_delayed_faults_get_suffixes() {
    run(r"eventually reachable
traffic() { ip netns exec n1 ping -c3 -i0.05 -W0.2 10.0.0.2 >/dev/null || true; }
overlap traffic slow 10.0.0.2 --delay 5ms --netns n1
overlap traffic flap --down 1m --up 1s dead-host 10.0.0.2 --netns n1
hold a dead-host 10.0.0.2 --netns n1
start b dead-host 10.0.0.2 --netns n1 --after 100ms
eventually grep -q -- '-2)' b.log
traffic; finish a; finish b");
}

#[test]
fn only_a_derived_name_that_another_process_holds_changes() {
    run(r#"
fault="dead-host 10.0.0.9 --netns n1"
hold a $fault --name one
ends 1 playdead $fault --name one -- true; says one
finish a 3
hold a $fault
for _ in 1 2; do ends 0 playdead $fault --for 1m; has_suffixes "1 2"; done
hold b $fault; has_suffixes "1 2 3"
finish a 3
hold a $fault; has_suffixes "1 2 3"
finish a 3; finish b 3"#);
}

#[test]
fn a_companion_follows_its_twin() {
    for layout in ["bridged", "routed"] {
        let script = format!(
            r#"node {layout}; publish
# The node's ARP broadcast for the backend would be another hit.
ping -c1 10.0.0.3
for id in a b; do hold $id dead-host 10.0.0.3 --netns n1; done
ends 0 nft list tables; says -2.nat-
for id in a b; do is TimeoutError ask 1 10.96.0.1 81 udp; is_intact; finish $id; done
is "matched 1 packet to the peer and 0 from it" hits a
is "matched 2 packets to the peer and 0 from it" hits b
node_is_clean"#
        );
        run_cluster(&[include_str!("upstream_nat.sh"), HELPERS[1], &script].concat());
    }
}

#[test]
fn identical_remote_faults_overlap_and_may_start_at_the_same_time() {
    let script = r#"
traffic() { ip -n n1 neigh flush all; ends 1 ip netns exec n1 ping -c1 -W0.1 10.0.0.2; is_intact; }
for fault in "dead-host 10.0.0.2 --node n1" "partition n1 n2"; do
  overlap traffic $fault --nodes nodes.toml
  for id in a b c; do start $id $fault --nodes nodes.toml; done
  for id in a b c; do runs $id; done
  has_suffixes "1 2 3"
  for id in a b c; do traffic; finish $id; done
  for _ in 1 2; do ends 0 playdead $fault --nodes nodes.toml --for 1m; has_suffixes 1; done
  playdead heal --nodes nodes.toml
done"#;
    run(&[REMOTE, script].concat());
}

#[test]
fn a_session_restarts_its_own_fault_unless_it_is_separate() {
    let segment = Segment::new();
    let mut sessions = [(); 2].map(|()| Session::start(playdead().arg("session")));
    let mut inject = |session: usize, separate: bool, lease: Option<&str>| {
        let (netns, peers) = (segment.name(At::Client), [if lease.is_some() { "10.99.0.8" } else { "10.99.0.9" }]);
        let request = json!({ "do": "inject", "kind": "dead-host", "peers": peers, "netns": netns, "separate": separate, "for": lease });
        sessions[session].done(&request)["name"].as_str().unwrap().to_owned()
    };
    let name = inject(0, false, None);
    assert_eq!(inject(0, false, None), name);
    assert_eq!([inject(1, false, None), inject(1, false, None)], [2, 2].map(|number| format!("{name}-{number}")));
    assert_eq!([inject(0, true, None), inject(1, true, None)], [3, 4].map(|number| format!("{name}-{number}")));
    let leased = inject(0, true, Some("1m"));
    assert_eq!(inject(1, false, Some("1m")), leased);
    assert_eq!(inject(1, true, Some("1m")), format!("{leased}-2"));
    drop(sessions);
    segment.heal(At::Client);
}

#[test]
fn the_library_injects_identical_faults() {
    let segment = Segment::new();
    let (_server, client) = (segment.serve(), Netns::named(&segment.name(At::Client)).unwrap());
    let [first, second] = [(); 2].map(|()| Fault::dead_process(targets()[0].to_string()).inject(&client).unwrap());
    assert_eq!(second.name(), format!("{}-2", first.name()));
    for fault in [first, second] {
        segment.assert_connect_is_refused(targets()[0]);
        assert!(fault.counters().unwrap().to_peer.packets > 0);
        fault.heal().unwrap();
    }
    segment.assert_alive();
}
