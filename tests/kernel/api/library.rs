//! The library as a test suite uses it.

use std::panic::catch_unwind;
use std::process::{Command, Stdio};
use std::time::Duration;

use playdead::{ErrorKind, Fault, Flap, InjectedFault, Netns, Partition};
use testkit::net::{At, Segment, targets};
use testkit::{eventually, net};

const SERVER: &str = "10.99.0.2:2379";

fn client(segment: &Segment) -> Netns {
    Netns::named(&segment.name(At::Client)).unwrap()
}

#[test]
fn a_fault_is_met_counted_and_healed_when_dropped() {
    let segment = Segment::new();
    let (_server, client) = (segment.serve(), client(&segment));
    segment.assert_alive();
    let fault = Fault::dead_host("10.99.0.2").name("mine").require_hits(false).inject(&client).unwrap();
    segment.assert_connect_is_silent(At::Client, targets()[0]);
    assert!(fault.counters().unwrap().to_peer.packets > 0 && fault.name() == "mine");
    drop(fault);
    segment.assert_alive();
    let fault = Fault::dead_process(SERVER).require_hits(false).inject(&client).unwrap();
    segment.assert_connect_is_refused(targets()[0]);
    fault.heal().unwrap();
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn a_panic_heals_it_and_so_does_the_end_of_the_process() {
    let segment = Segment::new();
    let name = segment.name(At::Client);
    let panics = catch_unwind(|| {
        let _fault = Fault::dead_host("10.99.0.2").require_hits(false).inject(&Netns::named(&name).unwrap()).unwrap();
        panic!("an assertion of the test suite");
    });
    assert!(panics.is_err());
    assert_eq!(segment.listed(At::Client), "");
    let mut holder = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "--ignored", "api::library::holder"])
        .env("PLAYDEAD_HOLDS", &name)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    eventually("the holder has injected its fault", || !segment.listed(At::Client).is_empty());
    holder.kill().unwrap();
    holder.wait().unwrap();
    segment.wait_until_healed(At::Client);
}

#[test]
#[ignore = "a process that the tests start and kill"]
fn holder() {
    let netns = Netns::named(&std::env::var("PLAYDEAD_HOLDS").unwrap()).unwrap();
    let _fault = Fault::dead_host("10.99.0.2").require_hits(false).inject(&netns).unwrap();
    loop {
        std::thread::park();
    }
}

/// Many tasks on few threads, none of which may end up in another namespace.
#[test]
fn it_works_from_async_programs_and_leaves_their_namespace_alone() {
    fn is_send<T: Send + Sync>(_: &T) {}
    let segment = Segment::new();
    let name = segment.name(At::Client);
    let here = || std::fs::read_link("/proc/thread-self/ns/net").unwrap();
    let before = here();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().unwrap();
    runtime.block_on(async {
        let tasks = (0..8).map(|number| {
            let (name, before) = (name.clone(), before.clone());
            tokio::spawn(async move {
                let peer = format!("10.50.0.{number}");
                let fault = Fault::dead_host(&peer).require_hits(false).inject(&Netns::named(&name).unwrap()).unwrap();
                tokio::task::yield_now().await;
                assert_eq!(std::fs::read_link("/proc/thread-self/ns/net").unwrap(), before);
                is_send(&fault);
                fault.heal().unwrap();
            })
        });
        for task in tasks.collect::<Vec<_>>() {
            task.await.unwrap();
        }
    });
    assert_eq!((here(), segment.listed(At::Client)), (before, String::new()));
}

#[test]
fn a_partition_cuts_namespaces_off_from_each_other() {
    let segment = Segment::new();
    let (_server, client, peer) = (segment.serve(), client(&segment), Netns::named(&segment.name(At::Peer)).unwrap());
    let partition = Partition::new().group([&client]).group([&peer]).require_hits(false).inject().unwrap();
    segment.assert_connect_is_silent(At::Peer, targets()[0]);
    assert!(partition.counters().unwrap().from_peer.packets > 0);
    partition.heal().unwrap();
    segment.assert_alive();
    // Each thread calls its own namespace the current one.
    let [here, there] = [&client, &peer].map(|netns| netns.run(Netns::current).unwrap().unwrap());
    let partition = Partition::new().group([&here]).group([&there]).require_hits(false).inject().unwrap();
    segment.assert_connect_is_silent(At::Peer, targets()[0]);
    drop(partition);
    let alone = Partition::new().group([&client]).inject().unwrap_err();
    assert_eq!(alone.kind(), ErrorKind::Usage, "{alone}");
}

#[test]
fn a_lease_can_be_renewed_and_errors_say_what_to_do() {
    let segment = Segment::new();
    let client = client(&segment);
    let leased: InjectedFault =
        Fault::dead_host("10.99.0.2").lease(Duration::from_secs(600)).require_hits(false).inject(&client).unwrap();
    leased.renew(Duration::from_secs(3600)).unwrap();
    assert!(segment.status(At::Client)[0]["left_ms"].as_u64() > Some(3_000_000));
    let held = Fault::dead_host("10.99.0.3").require_hits(false).inject(&client).unwrap();
    assert!(held.renew(Duration::from_secs(3600)).unwrap_err().to_string().contains("has no lease"));
    let wrong = Fault::dead_process("10.99.0.2").inject(&client).unwrap_err();
    assert!(wrong.kind() == ErrorKind::Usage && wrong.to_string().contains("10.99.0.2:PORT"), "{wrong}");
    net::ip(&["-n", &segment.name(At::Client), "link", "set", "lo", "down"]);
    let mute = Fault::dead_process(SERVER).inject(&client).unwrap_err().to_string();
    assert!(mute.contains("ip link set lo up"), "{mute}");
}

#[test]
fn a_lease_cannot_be_renewed_to_zero() {
    let segment = Segment::new();
    let fault = Fault::dead_host("10.99.0.2")
        .lease(Duration::from_secs(3600))
        .require_hits(false)
        .inject(&client(&segment))
        .unwrap();
    for lease in [Duration::ZERO, Duration::from_micros(999)] {
        assert_eq!(fault.renew(lease).unwrap_err().kind(), ErrorKind::Usage);
    }
    assert!(segment.status(At::Client)[0]["left_ms"].as_u64() > Some(3_000_000));
}

#[test]
fn a_flap_is_active_at_once_recovers_by_itself_and_is_healed_when_dropped() {
    let segment = Segment::new();
    let (_server, client) = (segment.serve(), client(&segment));
    let (short, long) = (Duration::from_millis(200), Duration::from_secs(3600));
    let flap = Flap::new().up(short).down(long);
    let fault = Fault::dead_host("10.99.0.2").flap(flap).require_hits(false).inject(&client).unwrap();
    segment.assert_connect_is_silent(At::Client, targets()[0]);
    assert!(fault.counters().unwrap().to_peer.packets > 0);
    assert_eq!(fault.renew(long).unwrap_err().kind(), ErrorKind::Usage);
    drop(fault);
    assert_eq!(segment.listed(At::Client), "");

    let peer = Netns::named(&segment.name(At::Peer)).unwrap();
    let partition = Partition::new().group([&client]).group([&peer]);
    let flapping = partition.clone().flap(Flap::new().up(long).down(short)).require_hits(false).inject().unwrap();
    eventually("the up phase has begun", || {
        [At::Client, At::Peer].map(|at| segment.status(at)[0]["active"] == false) == [true; 2]
    });
    flapping.heal().unwrap();
    let limited = partition.clone().flap(flap).lease(short).require_hits(false).inject().unwrap();
    segment.wait_until_healed(At::Client);
    limited.heal().unwrap();

    for invalid in [Flap::new().up(short), flap.jitter(91), flap.cycles(0), flap.down(Duration::MAX)] {
        assert_eq!(partition.clone().flap(invalid).inject().unwrap_err().kind(), ErrorKind::Usage);
    }
    assert_eq!(segment.listed(At::Client), "");
}
