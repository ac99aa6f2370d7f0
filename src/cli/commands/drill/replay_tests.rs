//! Replays the drills of `scripts/record-drills` through the judge and the report.
//!
//! `UPDATE_EXPECT=1` rewrites the reports beside the recordings. The codes in this file change only by hand.

use std::process::Command;
use std::time::Duration;

use expect_test::expect_file;

use super::etcd_report::EtcdSummary;
use crate::drill::{EtcdOptions, Plan, Recording};
use crate::linux::process::tool::Tool;
use crate::record::{RoundReport, RunResult};

const DRILLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/etcd/drills");

fn load(drill: &str) -> Vec<(String, Recording)> {
    let path = format!("{DRILLS}/{drill}.json.gz");
    let output = Tool::new(Command::new("gzip").args(["-dc", &path]), Duration::from_secs(60)).run().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap).collect()
}

/// `problems` has `ROUND:CODE` for each row that does not pass.
fn replay(drill: &str, problems: &str) {
    let recordings = load(drill);
    let mut plans = Vec::new();
    let mut reports = Vec::new();
    let mut found = Vec::new();
    for (name, recording) in &recordings {
        assert!(!recording.is_undecided(), "{name} of {drill} is too short for these rules; record it again");
        let plan = Plan::all(true).into_iter().find(|plan| plan.name == name).unwrap();
        let report = RoundReport { kind: plan.name, ..recording.judge() };
        if !report.reasons.is_empty() {
            found.push(format!("{name}:{}", report.etcd.as_ref().unwrap().outcome.code()));
        }
        plans.push(plan);
        reports.push(report);
    }
    plans.dedup_by_key(|plan| plan.name);

    let options =
        EtcdOptions { plans, always: Some(String::new()), when_alone: Some(String::new()), ..EtcdOptions::default() };
    let summary = EtcdSummary { version: Some("3.5".into()), members: Vec::new(), options };
    // The first row stands in for the round without a fault, which gives the heading.
    let rows: Vec<_> = reports[..1].iter().chain(&reports).collect();
    let mut sections = summary.sections(&rows, recordings[0].1.limits, None);
    sections.push(summary.verdict(&rows[1..], if found.is_empty() { RunResult::Passed } else { RunResult::Unmet }));
    expect_file![format!("{DRILLS}/{drill}.txt")].assert_eq(&(sections.join("\n") + "\n"));
    assert_eq!(found.join(" "), problems, "{drill}");
}

#[test]
fn each_defect_of_the_example_agent_fails_its_rounds_and_no_others() {
    replay("agent", "");
    replay("agent-pinned", "dead-process:gap hung-process:gap dead-host:gap no-quorum:gap");
    // In this recording, the leader served only the agent's lease.
    replay("agent-no-timeout", "hung-process:gap dead-host:gap election:keys-missing");
    replay("agent-no-leader-requirement", "no-quorum:gap");
    replay("agent-exits-when-alone", "all-refused:exited all-silent:exited all-restart:exited");
    replay("agent-never-catches-up", "all-refused:not-recovered all-silent:not-recovered all-restart:not-recovered");
    replay("agent-trusts-expired-lock", "all-refused:check-failed all-silent:check-failed");
}

#[test]
fn each_round_of_the_private_lab_finds_a_defect_that_no_other_default_round_finds() {
    replay("brief-stops-with-member", "rolling-restart:gap");
    replay("brief-exits-without-leader", "majority-down:exited");
    replay("brief-ignores-compaction", "long-outage:not-recovered");
    replay("brief-misses-deletes", "long-outage:not-recovered restore:not-recovered");
    replay("brief-ignores-restore", "restore:not-recovered");
    replay("brief-waits-for-first-member", "start-member-down:gap");
    replay("brief-skips-first-read", "start-alone:not-recovered");
}

#[test]
fn a_wrong_server_name_fails_every_failover_and_a_lost_token_every_restart() {
    replay(
        "brief-expects-first-name",
        "dead-process:gap hung-process:gap dead-host:gap no-quorum:gap start-member-down:gap",
    );
    replay("brief-never-logs-in-again", "all-restart:not-recovered rolling-restart:gap restore:not-recovered");
}

#[test]
fn a_flood_of_reconnects_gets_only_a_note() {
    replay("Floods", "");
}

#[test]
fn a_return_to_the_failed_member_without_a_timeout_fails() {
    replay("ReturnsWithoutTimeout", "hung-process:gap dead-host:gap");
    replay("ReturnsInBackground", "hung-process:stuck dead-host:endless-connect");
}

#[test]
fn a_service_may_slow_down_but_not_keep_waiting_for_the_failed_member() {
    replay("SlowsDown", "");
    replay("RoundRobin3s", "");
    replay("RoundRobin5s", "hung-process:long-waits");
}

#[test]
fn a_lost_watch_or_registration_is_untested() {
    replay("LosesWorker", "dead-host:watches-missing all-silent:watches-missing");
    replay("RegistersOnce", "all-refused:keys-missing");
}

#[test]
fn an_expired_lock_and_a_late_crash_fail() {
    replay("WaitsForRenewal", "hung-process:check-failed");
    replay("CrashesLate", "all-refused:exited");
}

#[test]
fn a_request_that_needs_no_etcd_passes_only_a_sound_service() {
    replay("cached-sound", "");
    replay("cached-defaults", "");
    replay("cached-pinned", "dead-process:cached no-quorum:cached");
    replay("cached-no-leader", "no-quorum:cached");
    replay("cached-helper", "dead-process:cached");
}

#[test]
fn the_report_tells_what_the_service_did() {
    replay("MovesLate", "dead-host:gap");
    replay("NeverReturns", "dead-process:gap");
    replay("Deadlocks", "dead-process:gap all-silent:not-recovered");
}

#[test]
fn real_services_keep_their_verdicts() {
    replay("traefik", "hung-process:gap dead-host:gap no-quorum:gap election:gap");
    replay("coredns", "hung-process:late-error dead-host:late-error no-quorum:late-error election:long-waits");
    replay("vip-manager", "no-quorum:gap all-refused:check-failed all-silent:check-failed");
}
