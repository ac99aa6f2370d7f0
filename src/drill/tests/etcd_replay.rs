//! Replays the drills of `scripts/record-drills` through the judge and the report.
//!
//! `UPDATE_EXPECT=1` rewrites the reports beside the recordings. The codes in this file change only by hand.

use expect_test::expect_file;
use serde_json::Value;

use super::recordings::{DRILLS, load};
use crate::drill::etcd::{ClusterSummary, EtcdOptions, EtcdReport, Plan, Recording};
use crate::drill::options::{BASELINE_KIND, Gate};
use crate::drill::report::Report;
use crate::record::{RoundReport, RoundResult, RunResult};

#[track_caller]
fn assert_hint(reports: &[RoundReport], round: &str, text: &str) {
    let report = reports.iter().rfind(|report| report.kind == round).unwrap();
    assert!(report.hint.as_ref().is_some_and(|hint| hint.contains(text)), "{report:#?}");
}

/// `problems` has `ROUND:CODE` for each row that does not pass. `rounds` is the number of the drill's rounds, because
/// one that ended before its fault has no recording, and would seem to have passed.
fn replay(drill: &str, rounds: usize, problems: &str) -> Vec<RoundReport> {
    let recordings = load::<Recording>(drill, |_| ());
    // Only the drills of all 15 default rounds were recorded without `--kinds`.
    let gate = Gate { has_kinds: rounds != 15, ..Gate::default() };
    let mut plans = Vec::new();
    let mut reports = Vec::new();
    let mut found = Vec::new();
    for (name, recording) in &recordings {
        assert!(!recording.is_undecided(), "{name} of {drill} is too short for these rules; record it again");
        let plan = Plan::all(true).into_iter().find(|plan| plan.name == name).unwrap();
        let report = gate.apply(RoundReport { kind: plan.name, ..recording.judge() });
        if !report.reasons.is_empty() {
            assert!(report.is_due_to_client, "--accept would not excuse {name} of {drill}");
            found.push(format!("{name}:{}", report.etcd.as_ref().unwrap().outcome.code()));
        }
        plans.push(plan);
        reports.push(report);
    }
    plans.dedup_by_key(|plan| plan.name);
    assert_eq!(plans.len(), rounds, "{drill} lacks a round; record it again");

    let options = EtcdOptions { plans, always: Some(String::new()), when_alone: Some(String::new()) };
    let cluster = ClusterSummary { version: Some("3.5".into()), members: Vec::new() };
    let report = Report::Etcd(EtcdReport { cluster, options, limits: recordings[0].1.limits });
    // The first row stands in for the round without a fault, which gives the heading.
    let baseline = RoundReport { kind: BASELINE_KIND, ..reports[0].clone() };
    let rows: Vec<_> = [&baseline].into_iter().chain(&reports).collect();
    let mut sections = report.sections(&rows, None);
    sections.push(report.verdict(&rows[1..], if found.is_empty() { RunResult::Passed } else { RunResult::Unmet }, &[]));
    expect_file![format!("{DRILLS}/{drill}.txt")].assert_eq(&(sections.join("\n") + "\n"));
    assert_eq!(found.join(" "), problems, "{drill}");
    reports
}

#[test]
fn the_sound_agent_passes_every_round() {
    let reports = replay("agent", 10, "");
    let mut passed = Vec::new();
    for report in &reports {
        if report.result == RoundResult::Passed {
            passed.push(report.kind);
        }
    }
    passed.dedup();
    assert_eq!(passed.len(), 10, "{passed:?}");
}

#[test]
fn each_defect_of_the_example_agent_fails_its_rounds_and_no_others() {
    replay("agent-pinned", 10, "dead-process:gap hung-process:gap dead-host:gap no-quorum:gap election:gap");
    // In this recording, the agent also lost its lease in the election, while its watch continued.
    let reports = replay("agent-no-timeout", 10, "hung-process:gap dead-host:gap election:keys-missing");
    assert_hint(&reports, "dead-host", "above 5s");
    assert_hint(&reports, "dead-host", "docs/evidence/etcd-clients.md");
    let reports = replay("agent-no-leader-requirement", 10, "no-quorum:gap");
    assert_hint(&reports, "no-quorum", "WithRequireLeader");
    replay("agent-exits-when-alone", 10, "all-refused:exited all-silent:exited all-restart:exited");
    replay(
        "agent-never-catches-up",
        10,
        "all-refused:not-recovered all-silent:not-recovered all-restart:not-recovered",
    );
    replay("agent-trusts-expired-lock", 10, "all-refused:check-failed all-silent:check-failed");
}

#[test]
fn each_round_of_the_private_lab_finds_a_defect_that_no_other_default_round_finds() {
    replay("brief-stops-with-member", 16, "rolling-restart:gap");
    replay("brief-exits-without-leader", 16, "majority-down:exited");
    replay("brief-ignores-compaction", 16, "long-outage:not-recovered");
    replay("brief-misses-deletes", 16, "long-outage:not-recovered restore:not-recovered");
    let reports = replay("brief-ignores-restore", 16, "restore:not-recovered");
    assert_hint(&reports, "restore", "--bump-revision");
    replay("brief-waits-for-first-member", 16, "start-member-down:gap");
    replay("brief-skips-first-read", 16, "start-alone:not-recovered");
}

#[test]
fn a_wrong_server_name_fails_every_failover_and_a_lost_token_every_restart() {
    replay(
        "brief-expects-first-name",
        16,
        "dead-process:gap hung-process:gap dead-host:gap no-quorum:gap election:gap start-member-down:gap",
    );
    replay("brief-never-logs-in-again", 16, "all-restart:not-recovered rolling-restart:gap restore:not-recovered");
}

#[test]
fn a_flood_of_reconnects_gets_only_a_note() {
    replay("Floods", 1, "");
}

#[test]
fn a_return_to_the_failed_member_without_a_timeout_fails() {
    replay("ReturnsWithoutTimeout", 2, "hung-process:gap dead-host:gap");
    replay("ReturnsInBackground", 2, "hung-process:stuck dead-host:endless-connect");
}

#[test]
fn a_service_may_slow_down_but_not_keep_waiting_for_the_failed_member() {
    replay("SlowsDown", 3, "");
    replay("RoundRobin3s", 1, "");
    replay("RoundRobin5s", 1, "hung-process:long-waits");
}

#[test]
fn a_lost_watch_or_registration_is_untested() {
    replay("LosesWorker", 2, "dead-host:watches-missing all-silent:watches-missing");
    replay("RegistersOnce", 2, "all-refused:keys-missing");
}

#[test]
fn an_expired_lock_and_a_late_crash_fail() {
    replay("WaitsForRenewal", 2, "hung-process:check-failed");
    replay("CrashesLate", 1, "all-refused:exited");
}

#[test]
fn a_request_that_needs_no_etcd_passes_only_a_sound_service() {
    replay("cached-sound", 4, "");
    replay("cached-defaults", 15, "long-outage:catch-up-unproven start-alone:catch-up-unproven");
    let reports = replay("cached-pinned", 2, "dead-process:cached no-quorum:cached");
    assert_hint(&reports, "dead-process", "writes a key");
    replay("cached-no-leader", 1, "no-quorum:cached");
    replay("cached-helper", 1, "dead-process:cached");
}

#[test]
fn traefik_passes_only_with_all_four_failures_accepted() {
    let known = ["hung-process", "dead-host", "no-quorum", "election"];
    let mut reports = Vec::new();
    for (name, recording) in load::<Recording>("traefik", |_| ()) {
        reports.push(RoundReport { kind: name.leak(), ..recording.judge() });
    }
    for left_out in known.map(Some).into_iter().chain([None]) {
        let accepted = known.into_iter().filter(|name| Some(*name) != left_out).collect();
        let gate = Gate { accepted, ..Gate::default() };
        let failing = reports.iter().filter(|report| gate.apply((*report).clone()).fails_drill());
        assert_eq!(failing.map(|report| report.kind).collect::<Vec<_>>(), Vec::from_iter(left_out));
    }
}

#[test]
fn a_health_url_never_passes_a_long_outage() {
    replay("health-sound", 1, "long-outage:catch-up-unproven");
    replay("health-late-watch", 1, "long-outage:watch-cancelled");
    replay("health-short-watches", 1, "long-outage:catch-up-unproven");
}

/// Gives a recording the counts of etcd 3.6, which adds the end of each stream to the received messages. `ends` is the
/// counter of the streams that have ended.
fn count_stream_ends(recording: &mut Value, ends: &str) {
    for census in recording["seen"]["censuses"].as_array_mut().unwrap() {
        for member in census[1]["watches"].as_object_mut().unwrap().values_mut() {
            member["requests"] = (member["requests"].as_u64().unwrap() + member[ends].as_u64().unwrap()).into();
            member["counts_stream_ends"] = true.into();
        }
    }
}

#[test]
fn a_quiet_watch_must_be_replaced_also_with_the_counts_of_etcd_3_6() {
    replay("KeepsCancelledWatch", 1, "long-outage:watch-cancelled");
    replay("ReplacesQuietWatch", 1, "");
    replay("grpc-watches", 1, "");

    // A stream of the gateway ends at once, and that of a gRPC client when it closes.
    for (drill, ends, code) in [
        ("KeepsCancelledWatch", "started", "watch-cancelled"),
        ("ReplacesQuietWatch", "started", "ok"),
        ("grpc-watches", "closed", "ok"),
    ] {
        let (_, recording) = load::<Recording>(drill, |recording| count_stream_ends(recording, ends)).remove(0);
        assert_eq!(recording.judge().etcd.unwrap().outcome.code(), code, "{drill}");
    }
}

#[test]
fn the_report_tells_what_the_service_did() {
    replay("MovesLate", 1, "dead-host:gap");
    replay("NeverReturns", 3, "dead-process:gap");
    replay("Deadlocks", 2, "dead-process:gap all-silent:not-recovered");
}

#[test]
fn real_services_keep_their_verdicts() {
    replay("traefik", 15, "hung-process:stuck dead-host:gap no-quorum:gap election:gap");
    replay("coredns", 15, "hung-process:late-error dead-host:long-waits no-quorum:late-error election:long-waits");
    replay(
        "vip-manager",
        15,
        "no-quorum:gap all-refused:check-failed all-silent:check-failed long-outage:check-failed \
         start-alone:not-recovered",
    );
}
