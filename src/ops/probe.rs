//! Probes peers as a client would.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result};

use super::remote::{Operation, call};
use super::request::{ProbeCall, ProbeRequest};
use super::roles::expand_roles;
use super::targets::{TargetSelector, Targets, only};
use crate::cluster::{Cluster, socket_addresses, suggest_nodes};
use crate::inject::{NetnsSelector, NetnsTarget};
use crate::lab;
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

/// Like [`probe`], for peers and origins that are not yet resolved.
pub(super) fn probe_from(cluster: &Cluster, selectors: &[TargetSelector], mut call: ProbeCall) -> Result<Report> {
    let targets = origins(cluster, selectors, &mut call)?;
    probe(targets, &call.request).map_err(|error| suggest_nodes(error, cluster.nodes()))
}

/// Replaces the nodes and roles among the peers by their addresses, and opens the namespaces of `from`.
pub(super) fn resolve_probe(
    cluster: &Cluster,
    selectors: &[TargetSelector],
    ProbeCall { request, from, .. }: &mut ProbeCall,
) -> Result<Vec<NetnsTarget>> {
    let from = from.iter().map(|name| open_origin(name)).collect::<Result<Vec<_>>>()?;
    let origins =
        from.iter().map(|target| TargetSelector::Namespace(target.origin.clone())).chain(selectors.iter().cloned());
    let peers = expand_roles(cluster, &request.peers, &origins.collect::<Vec<_>>(), 0)?;
    request.peers = cluster.substitute_nodes(&peers, &[])?;
    Ok(from)
}

fn origins(cluster: &Cluster, selectors: &[TargetSelector], call: &mut ProbeCall) -> Result<Targets> {
    let from = resolve_probe(cluster, selectors, call)?;
    let targets = Targets::open(cluster, selectors)?;
    if from.is_empty() {
        return Ok(targets);
    }
    targets.require_local("probe --from").map(|()| Targets::Local(from))
}

/// `--from` takes the name or path of a namespace, or a lab node.
fn open_origin(name: &str) -> Result<NetnsTarget> {
    match NetnsSelector::NetNs(name.to_owned()).open() {
        Err(_) if !name.starts_with('/') => {
            let node = lab::find(None, name)?
                .with_context(|| format!("--from: unknown network namespace or lab node {name:?}"))?;
            NetnsTarget::named(&node.netns)
        }
        target => target,
    }
}

/// The namespace and the resolved request for [`probe_once`].
pub(crate) fn prepare_single_probe(
    cluster: &Cluster,
    selectors: &[TargetSelector],
    mut call: ProbeCall,
) -> Result<(NetnsTarget, ProbeRequest)> {
    let target = origins(cluster, selectors, &mut call)?.into_single("probe -- COMMAND")?;
    Ok((target, call.request))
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
