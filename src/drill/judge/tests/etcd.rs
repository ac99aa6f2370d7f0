//! The rounds of `--etcd`. The fault lasts from 2 s to 12 s, and every limit is 5 s.

use super::case::Tcp::{self, Close, Request};
use super::case::{Case, END, HTTP2_EVENT, OTHER, PEER, assert_fails, assert_hint, ms, steadily};
use crate::drill::judge::{EtcdHistory, FailedCheck, Observed, WatchState};
use crate::drill::spec::DrillKind::{
    self, AllRefused, AllRestart, AllSilent, DeadHost, DeadProcess, Election, FlapHost, HungProcess, NoQuorum,
};
use crate::inject::FaultEvidence;
use crate::inject::Flow::{Received, Sent};
use crate::record::EtcdRound;
use crate::record::RoundResult::{self, Failed, Passed, Untested};

const ANSWERED: Tcp = Tcp::Exchange(200, 1);

/// A service that works with the peer until the fault, and has not yet reacted to it.
fn unaware(kind: DrillKind) -> Case {
    let members = vec!["etcd1".to_owned()];
    let etcd = EtcdHistory {
        plan: kind.etcd_plan().unwrap(),
        report: EtcdRound { members: members.clone(), members_in_use: members, ..EtcdRound::default() },
        confirmed: Ok(ms(2010)),
        failed_check: None,
        awaited_check: None,
        has_events: false,
        watch: WatchState::None,
        has_lost_all_watches: false,
        left_behind: None,
        unused: [OTHER.parse().unwrap()].into(),
        bypass: None,
        is_cut_short: false,
    };
    Case::empty(kind).ok(0..2000).with(|case| {
        case.fault.etcd = Some(etcd);
        case.limits.gap = (!kind.allows_waiting()).then_some(ms(5000));
    })
}

/// The same service has tried the peer under the fault.
fn service(kind: DrillKind) -> Case {
    unaware(kind).flow(Sent, PEER, 2100..2101)
}

fn with(case: Case, change: impl FnOnce(&mut EtcdHistory)) -> Case {
    case.with(|case| change(case.fault.etcd.as_mut().unwrap()))
}

fn failed_check(etcd: &mut EtcdHistory) {
    etcd.failed_check = Some(FailedCheck { option: "--always", at: ms(4000), message: "exit 1".into() });
}

fn lost_watch(etcd: &mut EtcdHistory) {
    etcd.report.watched_members = vec!["etcd1".into()];
}

fn exit(case: &mut Case) {
    case.events.push((8000, Observed::Exit("exited with code 1".into())));
}

#[track_caller]
fn check(rows: Vec<(&str, Case, RoundResult, &str)>) {
    for (name, case, result, summary) in rows {
        let report = case.judge();
        let said = &report.etcd.as_ref().unwrap().summary;
        assert!(report.result == result && said.contains(summary), "{name}: {report:#?}");
        assert_eq!(report.reasons.is_empty(), result == Passed, "{name}: {report:#?}");
    }
}

#[test]
fn a_service_must_work_again_while_its_member_is_down() {
    for kind in [DeadProcess, HungProcess, DeadHost, NoQuorum, Election] {
        let healed = |case: Case| case.ok(12_100..END);
        let stuck_watch = steadily(HTTP2_EVENT);
        check(vec![
            ("fails over", service(kind).error(2500).ok(3000..END), Passed, "failover after 1.0 s"),
            ("one late wait", service(kind).ok(2100..4000).ok(8500..END), Passed, "longest gap 4."),
            ("keeps waiting", service(kind).ok(6500..7000).ok(11_500..END), Failed, "long waits kept returning"),
            ("slow at the end", healed(service(kind).ok(2100..9000)), Passed, "longest gap 3."),
            ("a pause is not deducted", service(kind).pause(2200..3200).ok(4000..END), Passed, "failover after 2.0 s"),
            ("pinned", healed(service(kind).errors(2500..12_000)), Failed, "never left etcd1"),
            ("hangs", healed(service(kind)), Failed, "never left etcd1"),
            ("too slow", service(kind).ok(7500..END), Failed, "did not work again in time"),
            ("every third", service(kind).errors(2550..12_000).ok(2100..END), Failed, "errors kept returning"),
            ("stale at first", service(kind).lines(2000..6000).errors(6000..9000).ok(9000..END), Failed, "in time"),
            ("stuck watch", service(kind).ok(2000..END).connection(&stuck_watch), Failed, "stuck on etcd1"),
            ("exits", service(kind).ok(2000..END).with(exit), Failed, "exited"),
            ("check", with(service(kind).ok(2000..END), failed_check), Failed, "--always failed"),
            ("errors after the heal", service(kind).ok(2100..12_000).errors(12_100..END), Failed, "did not"),
        ]);
    }
}

#[test]
fn successes_without_evidence_are_untested() {
    let working = |kind| service(kind).ok(2000..END);
    let no_hits = |case: &mut Case| case.fault.evidence = FaultEvidence::default();
    let cached = || service(DeadHost).lines(2000..12_000).ok(12_000..END);
    check(vec![
        ("cache", cached(), Untested, "only from its cache"),
        ("one reply, then the cache", cached().flow(Received, OTHER, 2500..2501), Untested, "only from its cache"),
        ("allowed cache", cached().with(|case| case.limits.allows_offline = true), Passed, ""),
        ("isolated member", service(NoQuorum).lines(2000..END).flow(Received, PEER, 2000..END), Untested, "cache"),
        ("no hits", working(DeadHost).with(no_hits), Untested, "did not affect"),
        ("never tried the member", unaware(DeadHost).ok(2000..END), Untested, "did not affect"),
        ("not connected", unaware(NoQuorum).ok(2000..END), Untested, "did not affect"),
        ("connected", unaware(NoQuorum).ok(2000..END).connection(&steadily(ANSWERED)), Passed, "failover"),
        ("on a follower", unaware(Election).ok(2000..END).with(no_hits), Passed, ""),
        ("unconfirmed", with(working(Election), |etcd| etcd.confirmed = Err("x".into())), Untested, "not confirmed"),
        ("lost watch", with(working(DeadProcess), lost_watch), Untested, "did not resume"),
        ("no check", with(working(DeadHost), |etcd| etcd.awaited_check = Some("--always")), Untested, "did not run"),
        ("bypass", with(working(AllSilent), |etcd| etcd.bypass = OTHER.parse().ok()), Untested, "unknown address"),
    ]);
    assert_hint(&cached().judge(), "writes a key");
}

#[test]
fn if_requests_need_no_etcd_the_services_own_traffic_must_move() {
    let renewing = |kind| {
        let cached = service(kind).lines(2000..END);
        (3000..END).step_by(2000).fold(cached, |case, at| case.flow(Received, OTHER, at..at + 1))
    };
    let used_anyway = |etcd: &mut EtcdHistory| etcd.unused = ["10.0.0.3:7000".parse().unwrap()].into();
    let left_behind = |etcd: &mut EtcdHistory| etcd.left_behind = Some("app (pid 7)".into());
    let busy_watch = service(DeadHost).ok(2000..END).connection(&steadily(Tcp::Exchange(200, 2)));
    let quiet_watch = || renewing(NoQuorum).connection(&steadily(ANSWERED));
    check(vec![
        ("moves to a new member", renewing(DeadHost), Passed, "failover"),
        ("has a lease elsewhere", with(renewing(DeadProcess), used_anyway), Untested, "only from its cache"),
        ("leaves a quiet watch behind", quiet_watch(), Untested, "only from its cache"),
        ("a helper has the traffic", with(service(DeadProcess).ok(2000..END), left_behind), Untested, "its cache"),
        ("a frozen watch beside requests", busy_watch, Untested, "did not resume"),
        (
            "its quiet watch has moved",
            with(quiet_watch(), |etcd| etcd.watch = WatchState::Reopened),
            Passed,
            "failover",
        ),
        ("its watch has moved", with(quiet_watch(), |etcd| etcd.has_events = true), Passed, "failover"),
    ]);
}

#[test]
fn a_watch_without_events_must_be_opened_again_unless_it_can_continue() {
    let quiet = |case: Case| with(case, |etcd| etcd.watch = WatchState::OnFailedMember);
    let recovered = |kind| service(kind).errors(2100..12_000).ok(12_100..END);
    let with_events = with(quiet(service(DeadHost).ok(2000..END)), |etcd| etcd.has_events = true);
    check(vec![
        ("only requests move", quiet(service(NoQuorum).error(2500).ok(3000..END)), Untested, "did not resume"),
        ("closed", quiet(service(DeadProcess).ok(2000..END)), Untested, "did not resume"),
        ("sends nothing", quiet(unaware(DeadHost).ok(2000..END)), Untested, "did not resume"),
        ("another client's", with_events, Passed, "failover"),
        ("closed by an outage", quiet(recovered(AllRefused)), Untested, "did not resume"),
        ("ends by itself", with(recovered(AllSilent), |etcd| etcd.has_lost_all_watches = true), Untested, "not resume"),
        ("outlasts an outage", quiet(recovered(AllSilent).connection(&steadily(ANSWERED))), Passed, "recovered"),
    ]);
    assert!(!quiet(unaware(DeadHost).ok(2000..END)).judge().etcd.unwrap().was_missed);
    assert!(!quiet(service(DeadHost).ok(3000..END)).would_heal_service_at(11_000));
}

#[test]
fn a_cancelled_stream_is_not_stuck_on_a_member_that_still_answers() {
    let cancelled = |kind, step| {
        let steps = [steadily(step), vec![(3000, Request)]].concat();
        service(kind).ok(3500..END).connection(&steps)
    };
    let slow_lease = service(NoQuorum).ok(3500..END).connection(&[(100, HTTP2_EVENT), (1900, HTTP2_EVENT)]);
    let slow_lease = slow_lease.with(|case| case.fault.working_since = ms(50));
    check(vec![
        ("lease", cancelled(NoQuorum, ANSWERED), Passed, "failover"),
        ("slow lease that looks like a stream", slow_lease, Passed, "failover"),
        ("lease in a flap", cancelled(FlapHost, ANSWERED), Passed, ""),
        ("moved watch", with(cancelled(NoQuorum, HTTP2_EVENT), |etcd| etcd.has_events = true), Passed, "failover"),
        ("lost watch", cancelled(NoQuorum, HTTP2_EVENT), Failed, "stuck"),
        ("hung member", cancelled(HungProcess, ANSWERED), Failed, "stuck"),
    ]);
}

#[test]
fn only_a_turn_in_which_the_service_worked_can_be_skipped() {
    for (case, is_harmless) in [(unaware(NoQuorum).ok(2000..END), true), (unaware(NoQuorum).errors(3000..END), false)] {
        let report = case.judge();
        assert_eq!((report.result, report.etcd.unwrap().was_missed), (Untested, is_harmless));
    }
}

#[test]
fn errors_that_return_after_the_heal_need_a_longer_recovery() {
    let recovering = || service(AllRefused).errors(2100..12_000).ok(12_100..END);
    assert!(recovering().would_end_at(13_500));
    assert!(!recovering().error(12_550).would_end_at(14_500));
    assert!(recovering().error(12_550).would_end_at(18_000));
    assert!(!service(AllRefused).ok_every(600, 12_100..END).with(|case| case.period = 600).would_end_at(13_500));
}

#[test]
fn a_flap_allows_errors_but_no_long_gap() {
    check(vec![
        ("pinned", service(FlapHost).errors(2500..12_000).ok(4000..7000).ok(9000..END), Passed, "longest gap"),
        ("slow", service(FlapHost).ok(8000..END), Failed, ""),
        ("cache", service(FlapHost).lines(2000..12_000).ok(12_000..END), Untested, "only from its cache"),
    ]);
}

#[test]
fn without_any_member_a_service_must_only_stay_up_and_recover() {
    for kind in [AllRefused, AllSilent, AllRestart] {
        let waiting = [steadily(ANSWERED), vec![(2100, Request), (12_100, Close)]].concat();
        check(vec![
            ("errors", service(kind).errors(2100..12_000).ok(13_000..END), Passed, "recovered after 1.0 s"),
            ("waits", service(kind).connection(&waiting).operation(2100, Some(12_100)).ok(12_100..END), Passed, ""),
            ("cache", service(kind).lines(2000..12_000).ok(12_000..END), Passed, "recovered"),
            ("never reconnects", service(kind).lines(2000..END), Failed, "did not recover"),
            ("late", service(kind).errors(2100..18_000).ok(18_000..END), Failed, "did not recover"),
            ("one request hangs", service(kind).operation(11_000, None).ok(12_100..END), Failed, "did not recover"),
            ("exits", service(kind).ok(12_100..END).with(exit), Failed, "exited"),
        ]);
    }
}

#[test]
fn a_failed_round_names_the_stuck_connection_and_the_cure() {
    let frozen =
        |kind| with(service(kind).connection(&steadily(ANSWERED)).healed(7100), |etcd| etcd.is_cut_short = true);
    let report = frozen(DeadHost).with(|case| case.fault.end = ms(7100)).judge();
    assert!(report.reasons[1].contains("10.0.0.9:1 -> 10.0.0.1:7000 of app"), "{report:#?}");
    assert_hint(&report, "keepalive");
    assert_eq!(report.etcd.unwrap().each_second, ".|xxxxx|");
    assert_hint(&frozen(NoQuorum).judge(), "WithRequireLeader");
    assert_hint(&service(DeadProcess).errors(2100..12_000).ok(12_100..END).judge(), "all members");
}

#[test]
fn a_fault_ends_early_only_on_a_verdict() {
    let moved = |kind| service(kind).ok(3000..END);
    let open = steadily(ANSWERED);
    let rows = vec![
        ("has moved", moved(DeadHost), 8500, true),
        ("too soon", moved(DeadHost), 7500, false),
        ("after an error", moved(DeadHost).error(4050), 8500, false),
        ("stale data", service(DeadHost).lines(2000..END), 11_000, false),
        ("only a lease", service(DeadHost).lines(2000..END).flow(Received, OTHER, 7000..7001), 9000, false),
        ("keeps a connection", moved(NoQuorum).connection(&open), 11_000, false),
        ("still tries the member", moved(DeadProcess).flow(Sent, PEER, 7000..7001), 11_000, false),
        ("few successes", service(DeadHost).ok_every(600, 2100..END), 8000, false),
        ("lost watch", with(moved(DeadProcess), lost_watch), 11_000, false),
        ("unconfirmed", with(moved(NoQuorum), |etcd| etcd.confirmed = Err("x".into())), 11_000, false),
        ("no member", service(AllSilent).ok(2000..END), 11_000, false),
        ("within the limit", service(DeadHost), 6500, false),
        ("beyond the limit", service(DeadHost), 7100, true),
        ("failed check", with(service(AllRefused), failed_check), 4100, true),
        ("awaited check", with(service(AllRefused), |etcd| etcd.awaited_check = Some("--when-alone")), 13_000, false),
        ("errors may return", moved(DeadHost).error(2200).error(6900).connection(&open), 12_500, false),
    ];
    for (name, case, now, is_over) in rows {
        assert_eq!(case.would_heal_service_at(now), is_over, "{name}");
    }
}

#[test]
fn strict_fails_errors_that_keep_returning_and_demands_no_failover() {
    let strict = || Case::requesting(DeadHost).with(|case| case.limits.is_strict = true);
    let report = strict().errors(2550..12_000).ok(2100..END).judge();
    assert_fails(&report, "errors kept returning");
    assert_hint(&report, "keeps sending some requests");

    assert_eq!(strict().errors(2550..12_000).ok(12_100..END).judge().result, Passed);
    assert_eq!(strict().lines(2000..5000).errors(5000..12_000).ok(12_100..END).judge().result, Passed);
}
