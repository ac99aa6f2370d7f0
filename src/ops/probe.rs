//! Probes peers as a client would.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;

use super::remote::{Operation, call};
use super::request::ProbeRequest;
use super::targets::{Targets, only};
use crate::cluster::socket_addresses;
use crate::inject::NetnsTarget;
use crate::linux::netns::NetNs;
use crate::probe::{self, Ran, Report, Watch};

/// The user chooses how long probes take, so this only guards against a session that hangs.
pub(super) const REMOTE_TIMEOUT: Duration = Duration::from_secs(3600);
const MAX_ATTEMPTS: usize = 3;

/// Probes from the only target.
pub(crate) fn probe(targets: Targets, request: &ProbeRequest) -> Result<Report> {
    match targets {
        Targets::Remote(nodes) => {
            Ok(call(&only(nodes, "probe")?, &Operation::Probe(request), REMOTE_TIMEOUT)?.document)
        }
        Targets::Local(targets) => {
            let target = only(targets, "probe")?;
            probe_addresses(&target.ns, &socket_addresses(&target, &request.peers)?, request)
        }
    }
}

/// Opens the connections, calls `cause_failure`, and probes exactly once.
pub(crate) fn probe_once(
    target: &NetnsTarget,
    request: &ProbeRequest,
    cause_failure: impl FnOnce() -> Option<Ran>,
) -> Result<Report> {
    let mut watch = Watch::open(&target.ns, &socket_addresses(target, &request.peers)?, &request.options())?;
    watch.event();
    let command = cause_failure();
    Ok(Report::new(request.timeout, request.expect, command, watch.finish()?))
}

/// Probes again if other clients may have caused a mismatch, for example by using up the ICMP rate limit.
pub(super) fn probe_addresses(ns: &NetNs, addresses: &[SocketAddr], request: &ProbeRequest) -> Result<Report> {
    let attempt = || {
        probe::look(ns, addresses, &request.options())
            .map(|seen| Report::new(request.timeout, request.expect, None, seen))
    };
    let mut report = attempt()?;
    for _ in 1..MAX_ATTEMPTS {
        let Some(pause) = report.look_again_after() else { break };
        sleep(pause);
        report = attempt()?;
    }
    Ok(report)
}
