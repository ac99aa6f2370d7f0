//! Replays the drills of `--leads` that `scripts/record-drills` has saved, as `etcd_replay` does for the others.

use std::time::Duration;

use expect_test::expect_file;

use super::recordings::{DRILLS, load};
use crate::drill::etcd::{ClusterSummary, EtcdOptions, EtcdReport};
use crate::drill::leaders::{Coordinator, LeadersReport, PairPlan, PairRecording};
use crate::drill::options::Limits;
use crate::drill::report::Report;

/// `problems` has `ROUND:CODE` for each round that does not pass.
fn replay(drill: &str, problems: &str) {
    let recordings = load::<PairRecording>(&format!("pair-{drill}"), |_| ());
    let reports: Vec<_> = recordings.iter().map(|(_, recording)| recording.judge()).collect();
    let mut rounds: Vec<_> = reports.iter().map(|report| report.kind).collect();
    rounds.dedup();
    assert_eq!(
        rounds,
        PairPlan::all_for(Coordinator::Etcd).map(|plan| plan.name).collect::<Vec<_>>(),
        "{drill} lacks a round"
    );

    let mut found = Vec::new();
    for report in reports.iter().filter(|report| report.fails_drill()) {
        assert!(report.is_due_to_client, "--accept would not excuse {} of {drill}", report.kind);
        found.push(format!("{}:{}", report.kind, report.etcd.as_ref().unwrap().outcome.code()));
    }

    let cluster = ClusterSummary { version: Some("3.5".into()), members: Vec::new() };
    let limits = Limits { gap: Some(Duration::from_secs(15)), ..Limits::default() };
    let with_one_copy = EtcdReport { cluster, options: EtcdOptions::default(), limits };
    let report = Report::Leaders(LeadersReport {
        with_one_copy: Some(with_one_copy),
        rounds: rounds.len(),
        limit: limits.for_gaps(),
    });
    let sections = report.sections(&Vec::from_iter(&reports), None);
    expect_file![format!("{DRILLS}/pair-{drill}.txt")].assert_eq(&sections.join("\n"));
    assert_eq!(found.join(" "), problems, "{drill}");
}

#[test]
fn sound_pairs_pass_every_round() {
    for drill in ["agent", "patroni", "etcdctl-lock-fixed"] {
        replay(drill, "");
    }
}

#[test]
fn each_round_fails_for_a_defect_of_the_example_agent() {
    replay("trusts-expired-lock", "leader-cut-off:two-leaders leader-no-quorum:two-leaders");
    replay("trusts-stale-read", "leader-no-quorum:two-leaders");
    replay(
        "ignores-expired-lease",
        "leader-cut-off:two-leaders leader-no-quorum:two-leaders leader-frozen:two-leaders",
    );
    replay("waits-with-expired-lease", "standby-cut-off:no-leader");
    replay("leads-after-outage", "leader-no-quorum:two-leaders both-alone:two-leaders");
    replay("postpones-renewal", "leader-blips:needless-takeover");
    replay("waits-without-timeout", "both-forgotten:no-leader");
    replay("trusts-old-lock", "leader-restarts:two-leaders");
    replay("trusts-predecessor", "three-copies:two-leaders");
    replay(
        "never-takes-over",
        "leader-cut-off:no-leader leader-no-quorum:no-leader leader-frozen:no-leader \
         standby-cut-off:no-leader both-alone:no-leader both-forgotten:no-leader leader-restarts:no-leader \
         three-copies:no-leader",
    );
}

#[test]
fn real_programs_elect_two_leaders() {
    replay(
        "etcdctl-lock",
        "leader-cut-off:two-leaders leader-no-quorum:two-leaders leader-frozen:two-leaders both-alone:two-leaders \
         both-forgotten:two-leaders",
    );
    replay("node-etcd3", "leader-cut-off:two-leaders leader-no-quorum:no-leader both-forgotten:no-leader");
}

#[test]
fn vault_does_not_answer_without_etcd_and_has_no_leader_while_a_member_is_cut_off() {
    replay(
        "vault",
        "leader-cut-off:step-down-unseen leader-no-quorum:no-leader standby-cut-off:step-down-unseen \
         both-alone:step-down-unseen both-forgotten:no-leader",
    );
}
