//! The client's kernel timers under `dead-host`, compared with a machine that is really unplugged.

use std::thread;
use std::time::Duration;

use playdead::fault::symptoms::signature::Expect;
use playdead::probe::{Observation, Outcome, Probe};
use playdead::{Fault, InjectedFault};
use testkit::concurrently;
use testkit::net::capture::Capture;
use testkit::net::places::DEAD_HOST_PLACES;
use testkit::net::view::{BRIEF, assert_alike, assert_met, assert_only, by};
use testkit::net::{At, Segment, host_fault, targets};

/// nextest runs each timing test alone, so these cases, which mostly wait, run concurrently in one test.
#[testkit::slow_test]
fn dead_host_has_the_timers_of_an_unplugged_machine() {
    thread::scope(|scope| {
        scope.spawn(connects_time_out_and_syns_go_out_as_for_an_unplugged_machine);
        a_cold_neighbour_is_looked_for_as_long_as_for_an_unplugged_machine();
        open_connections_stay_and_retransmit_as_to_an_unplugged_machine();
    });
}

/// Where the peer dies: whether behind a router, and by a rule at which place; `None`: for real.
type Death = (bool, Option<At>);

fn deaths() -> Vec<Death> {
    let real = [(false, None), (true, None)];
    real.into_iter().chain(DEAD_HOST_PLACES.map(|(routed, at)| (routed, Some(at)))).collect()
}

/// What is seen at every place at once, the real ones by `routed`.
fn everywhere<T: Send>(run: impl Fn(&Segment, Option<At>) -> T + Sync) -> Vec<(Death, T)> {
    concurrently(deaths(), |(routed, at)| ((routed, at), run(&Segment::of(routed), at)))
}

fn kill(segment: &Segment, at: Option<At>) -> Option<InjectedFault> {
    if at.is_none() {
        segment.unplug();
    }
    at.map(|at| segment.inject(at, &host_fault(Fault::dead_host)))
}

fn assert_all_alike(seen: &[(Death, Vec<Observation>)]) {
    for ((routed, at), simulated) in seen.iter().filter(|((_, at), _)| at.is_some()) {
        let (_, real) = seen.iter().find(|((r, at), _)| r == routed && at.is_none()).unwrap();
        let what = format!("routed {routed}, at {at:?}");
        assert_alike(&what, simulated, real);
        for (simulated, real) in simulated.iter().zip(real) {
            assert_same_timers(&what, simulated, real);
        }
    }
}

/// Errors must come within 190 ms or 5 % of each other. TCP's shortest retransmission timeout is 200 ms.
fn assert_same_timers(what: &str, simulated: &Observation, real: &Observation) {
    let both = format!("{what}: simulated {simulated:#?}\nreal {real:#?}");
    let retransmitted = |seen: &Observation| seen.tcp.as_ref().map(|tcp| tcp.retransmits > 0);
    assert_eq!(retransmitted(simulated), retransmitted(real), "{both}");
    if matches!(real.outcome, Outcome::Errno { .. }) {
        assert!((simulated.took_ms - real.took_ms).abs() < f64::max(190.0, real.took_ms * 0.05), "{both}");
    }
}

/// chaos-mesh#1485: local loss was reported to TCP. comcast#67, kronosnet#178, liboping#48, gpdb#1360: EPERM.
fn connects_time_out_and_syns_go_out_as_for_an_unplugged_machine() {
    let seen = everywhere(|segment, at| {
        let _server = segment.serve();
        segment.syn_retries(2);
        let capture = Capture::start(&segment.client());
        let _fault = kill(segment, at);
        let seen = segment.look(Duration::from_millis(7600), &targets());
        (seen, capture.syns(targets()))
    });
    for ((routed, at), (_, syns)) in &seen {
        for times in syns {
            let late: Vec<_> = times.iter().map(|time| time.as_secs_f64() * 1e3).collect();
            assert_eq!(late.len(), 3, "routed {routed}, at {at:?}: {late:?}");
            for (late, due) in late.iter().zip([0.0, 1000.0, 3000.0]) {
                // Within 50 ms or 5 %: the kernel's timers of seconds are 32 ms coarse (HZ=250), each from the one before.
                assert!(
                    (late - due).abs() < f64::max(50.0, due * 0.05),
                    "routed {routed}, at {at:?}: {late} instead of {due}"
                );
            }
        }
    }
    let seen: Vec<_> = seen.into_iter().map(|(death, (seen, _))| (death, seen)).collect();
    for (_, seen) in &seen {
        assert_met(Expect::DeadHost, seen);
        for connect in by(seen, Probe::Connect) {
            assert_eq!(connect.outcome, Outcome::errno("ETIMEDOUT"), "{connect:#?}");
        }
    }
    assert_all_alike(&seen);
}

/// With a cold neighbour entry on one segment the kernel says that nobody is there.
fn a_cold_neighbour_is_looked_for_as_long_as_for_an_unplugged_machine() {
    let seen = everywhere(|segment, at| {
        let _fault = kill(segment, at);
        segment.forget_neighbours();
        segment.look(Duration::from_millis(3800), &targets())
    });
    assert_all_alike(&seen);
    for ((routed, _), seen) in &seen {
        assert_met(Expect::DeadHost, seen);
        for connect in by(seen, Probe::Connect).filter(|_| !routed) {
            assert_eq!(connect.outcome, Outcome::errno("EHOSTUNREACH"), "{connect:#?}");
        }
    }
}

/// kubernetes#66312, #46964: open connections hang; toxiproxy#123, #410, #149: the cable pulled in mid-stream.
fn open_connections_stay_and_retransmit_as_to_an_unplugged_machine() {
    let seen = everywhere(|segment, at| {
        let _server = segment.serve();
        let seen = segment.watch(BRIEF, || kill(segment, at));
        assert_only(Expect::DeadHost, &seen);
        for silent in by(&seen, Probe::Connect).chain(by(&seen, Probe::Ping)) {
            assert!((580.0..900.0).contains(&silent.took_ms), "a silent probe ends at its timeout: {silent:#?}");
        }
        seen
    });
    assert_all_alike(&seen);
    for connection in seen.iter().flat_map(|(_, seen)| seen).filter(|seen| seen.probe == Probe::Writing) {
        let tcp = connection.tcp.as_ref().unwrap();
        assert_eq!((tcp.state, tcp.bytes_acked), ("ESTABLISHED", 1), "{connection:#?}");
    }
}
