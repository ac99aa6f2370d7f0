use std::net::IpAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, anyhow};

use super::*;
use crate::error::NotRunning;
use crate::fault::ResolvedPeer;
use crate::fault::partition::shares::NodeFacts;
use crate::linux::process::tool::ToolError;

const OLD: &str = "10.0.0.2";
const NEW: &str = "10.0.0.3";

fn db(namespace: &str, address: &str) -> NodeFacts {
    let devices = vec![vec![address.parse().unwrap()]];
    NodeFacts { name: "db".into(), namespace: Some(namespace.into()), devices, ..NodeFacts::default() }
}

fn peer(label: &str, address: &str) -> ResolvedPeer {
    ResolvedPeer { net: address.parse::<IpAddr>().unwrap().into(), ports: None, label: Some(label.into()) }
}

/// The node `db` with rules for these peers. It has not changed.
fn remote<'a>(facts: &'a NodeFacts, peers: &'a [ResolvedPeer]) -> RemoteView<'a> {
    RemoteView { facts, peers, has_rules: true, has_declared_addresses: false, log_in: Box::new(|| Ok(facts.clone())) }
}

fn texts(findings: Findings) -> Vec<String> {
    findings.early_ends.into_iter().map(|end| end.text).collect()
}

/// A cluster in which only `db` runs, at this address.
struct DbAt(&'static str);

impl Nodes for DbAt {
    fn locate(&self, _: &[ResolvedPeer]) -> Vec<LocatedNode> {
        vec![LocatedNode { name: "db".into(), facts: db("1", self.0), addresses: Ok(vec![self.0.parse().unwrap()]) }]
    }

    fn is_running(&self, name: &str) -> Result<bool> {
        Ok(name == "db")
    }

    fn can_change_host(&self) -> bool {
        false
    }
}

fn timeout() -> Error {
    Error::new(ToolError::timed_out(&Command::new("docker"), Duration::from_secs(45))).context("node db")
}

/// A cluster whose container engine hangs.
struct HungEngine;

impl Nodes for HungEngine {
    fn locate(&self, _: &[ResolvedPeer]) -> Vec<LocatedNode> {
        vec![LocatedNode { name: "db".into(), facts: NodeFacts::default(), addresses: Err(timeout()) }]
    }

    fn is_running(&self, _: &str) -> Result<bool> {
        Err(timeout())
    }

    fn can_change_host(&self) -> bool {
        false
    }
}

#[test]
fn a_peer_whose_lookup_times_out_leaves_the_fault_unverified() {
    let facts = db("1", OLD);
    let peers = [peer("db", OLD)];
    let view = FaultView { nodes: Some(&HungEngine), ..FaultView::of_remote_nodes(vec![remote(&facts, &peers)]) };
    let text = "cannot check whether node db has moved: docker did not respond within 45 s";
    assert_eq!(view.detect(&[Stage::Nodes]).early_ends, [Cause::Unverified.with(text)]);
}

#[test]
fn a_left_out_node_whose_lookup_times_out_leaves_the_fault_unverified() {
    let left_out = ["db".to_owned()];
    let view = FaultView { nodes: Some(&HungEngine), left_out: &left_out, ..FaultView::default() };
    let text = "cannot check whether node db has started: docker did not respond within 45 s";
    assert_eq!(view.detect(&[Stage::Nodes]).early_ends, [Cause::Unverified.with(text)]);
}

#[test]
fn status_and_the_verdict_report_the_same_move_of_a_node() {
    let facts = db("1", OLD);
    for (peers, address, expected) in [
        (vec![peer("db", OLD)], OLD, None),
        (vec![peer("db", OLD)], NEW, Some("node db moved from 10.0.0.2 to 10.0.0.3")),
        (vec![peer("db", OLD), peer("other", NEW)], NEW, None),
        (vec![peer("other", OLD)], NEW, None),
    ] {
        let nodes = DbAt(address);
        let view = FaultView { nodes: Some(&nodes), ..FaultView::of_remote_nodes(vec![remote(&facts, &peers)]) };
        assert_eq!(view.stale_reason().as_deref(), expected);
        assert_eq!(texts(view.detect(&[Stage::Nodes])), Vec::from_iter(expected));
        assert_eq!(view.detect(&[Stage::Rules, Stage::Targets]).early_ends, []);
    }
}

#[test]
fn a_node_that_was_left_out_escapes_once_it_runs() {
    let left_out = ["db".to_owned(), "stopped".to_owned()];
    let view = FaultView { nodes: Some(&DbAt(OLD)), left_out: &left_out, ..FaultView::default() };
    assert_eq!(texts(view.detect(&[Stage::Nodes])), ["node db started after the partition and is not part of it"]);
}

#[test]
fn a_partition_is_stale_if_a_share_is_missing() {
    let reason = |found| FaultView::of_remote_shares(ShareCount { found, expected: 3 }).stale_reason();
    assert!(reason(2).unwrap().starts_with("only 2 of its 3 namespaces"));
    assert_eq!(reason(3), None);
}

#[test]
fn status_reports_the_first_detector_that_finds_something() {
    let facts = db("1", OLD);
    let peers = [peer("db", OLD)];
    let shares = FaultView::of_remote_shares(ShareCount { found: 1, expected: 2 });
    let view = FaultView { nodes: Some(&DbAt(NEW)), remote: vec![remote(&facts, &peers)], ..shares };
    assert!(view.stale_reason().unwrap().starts_with("only 1 of its 2 namespaces"));
}

#[test]
fn a_new_login_reveals_a_restart_or_a_move() {
    type Login = fn() -> Result<NodeFacts>;
    let unchanged: Login = || Ok(db("1", OLD));
    let moved: Login = || Ok(db("1", NEW));
    let restarted: Login = || Ok(db("2", NEW));
    let stopped: Login = || Err(NotRunning { text: "stopped".into(), exists: true }.into());
    let cut_off: Login = || Err(anyhow!("timed out"));
    let hung_tool: Login = || Err(timeout());

    let facts = db("1", OLD);
    for (case, log_in, label, has_rules, has_declared_addresses, expected) in [
        ("unchanged", unchanged, "db", true, false, None),
        ("cut off", cut_off, "db", true, false, None),
        ("hung tool", hung_tool, "db", true, false, Some(Cause::Unverified)),
        ("restarted", restarted, "other", true, false, Some(Cause::Restarted)),
        ("stopped", stopped, "other", true, false, Some(Cause::Restarted)),
        ("stopped without rules", stopped, "db", false, false, None),
        ("restarted without rules", restarted, "db", false, false, Some(Cause::Moved)),
        ("moved", moved, "db", true, false, Some(Cause::Moved)),
        ("moved, but no peer", moved, "other", true, false, None),
        ("moved, but declared", moved, "db", true, true, None),
    ] {
        let peers = [peer(label, OLD)];
        let node = RemoteView { has_rules, has_declared_addresses, log_in: Box::new(log_in), ..remote(&facts, &peers) };
        let findings = FaultView::of_remote_nodes(vec![node]).detect(&[Stage::Lookups]);
        assert_eq!(findings.early_ends.first().map(|end| end.cause), expected, "{case}");
    }
}
