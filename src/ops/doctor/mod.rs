//! Checks whether the kernel accepts the rules of every fault kind, and finds other rules that could interfere.

mod foreign;

use anyhow::{Context, Error, Result};
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use super::targets::Targets;
use crate::cluster::{LOGIN_TIMEOUT, Node};
use crate::fault::{
    Direction, Fault, FaultRequest, Feature, Host, KernelSupport, Kind, Lifetime, Name, NetnsFacts, PeerSpec,
    ResolvedPeer, ResolvedRequest, joined, parse_peers,
};
use crate::inject::{
    NetnsTarget, PlanOptions, Program, Sockets, block_inbound, detect_kernel, fallback_cost, is_closed, look_up,
    plan_fault, read_facts, validate,
};
use crate::linux::netlink::nft::{Nft, Refused};
use crate::linux::netlink::sockets::Protocol;
use crate::linux::snapshot::Snapshot;
use crate::nft::compile;
use crate::nft::encode::Builder;
use crate::session::protocol::Request;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Severity {
    Ok,
    /// A feature is degraded, or works only in some cases.
    Limited,
    /// A fault kind or lifetime does not work at all.
    Missing,
}

impl Severity {
    pub(crate) fn name(self) -> &'static str {
        self.into()
    }
}

/// One line of the report. The fields are documented in docs/json.md.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub(crate) place: String,
    /// The subject of the check.
    pub(crate) what: String,
    pub(crate) state: Severity,
    pub(crate) found: String,
    /// The effect on faults.
    pub(crate) costs: Option<String>,
    /// A command that fixes the problem or shows its details.
    pub(crate) mend: Option<String>,
}

impl Finding {
    fn new(what: impl Into<String>, state: Severity, found: impl Into<String>) -> Self {
        Self { place: String::new(), what: what.into(), state, found: found.into(), costs: None, mend: None }
    }

    fn ok(what: impl Into<String>, found: impl Into<String>) -> Self {
        Self::new(what, Severity::Ok, found)
    }

    fn costs(self, costs: impl Into<String>) -> Self {
        Self { costs: Some(costs.into()), ..self }
    }

    fn mend(self, mend: impl Into<String>) -> Self {
        Self { mend: Some(mend.into()), ..self }
    }
}

pub(super) fn examine_all(targets: Targets) -> Result<Vec<Finding>> {
    let per_target: Result<Vec<_>> = match targets {
        Targets::Local(targets) => targets.iter().map(examine).collect(),
        Targets::Remote(nodes) => {
            nodes.iter().map(|node| examine_remote(node).with_context(|| node.name.clone())).collect()
        }
    };
    Ok(per_target?.into_iter().flatten().collect())
}

pub(crate) fn examine(target: &NetnsTarget) -> Result<Vec<Finding>> {
    Ok(labelled(look(target)?, &target.label))
}

/// Skips `hello`, which fails without the privileges that doctor checks.
fn examine_remote(node: &Node) -> Result<Vec<Finding>> {
    Ok(labelled(node.start_session(LOGIN_TIMEOUT)?.call(&Request::Doctor, LOGIN_TIMEOUT)?, &node.name))
}

fn labelled(findings: Vec<Finding>, place: &str) -> Vec<Finding> {
    findings.into_iter().map(|finding| Finding { place: place.into(), ..finding }).collect()
}

fn look(place: &NetnsTarget) -> Result<Vec<Finding>> {
    let nft = match Nft::open(&place.ns) {
        Ok(nft) => nft,
        Err(error) if is_closed(&error) => {
            return Ok(vec![Finding::new("rules", Severity::Missing, format!("{error:#}"))]);
        }
        Err(error) => return Err(error),
    };
    // Check first that the kernel accepts an empty transaction.
    if let Some(refused) = nft.check(&Builder::new(0).finalize_dry())? {
        return Ok(vec![taken("rules", Some(refused))]);
    }
    let support = detect_kernel(&nft)?;
    let facts = NetnsFacts { support, ..read_facts(&Snapshot::of(&place.ns), Some(&nft))? };
    let mut findings = vec![taken("rules", None)];
    findings.extend(kernel_level(support));
    for kind in Kind::PLAIN {
        findings.push(match kind {
            Kind::Slow(_) => try_slow(place, kind),
            _ => taken(kind.verb(), refusal(&nft, &example_fault(kind), &facts)?),
        });
    }
    let held = Fault { lifetime: Lifetime::Held, ..example_fault(Kind::DeadHost) };
    findings.push(taken("--hold", refusal(&nft, &held, &facts)?));
    findings.push(try_scope(support));
    if !facts.loopback_is_up {
        let down = Finding::new("loopback device", Severity::Limited, "down");
        let working = if support.has(Feature::Egress) { "dead-host, hush and lossy" } else { "hush and partition" };
        findings.push(down.costs(format!("only {working} work")).mend("ip link set lo up"));
    }
    findings.extend(try_socket_lists(&Snapshot::of(&place.ns)));
    findings.extend(foreign::look(&nft)?);
    findings.extend(foreign::legacy(place)?);
    findings.extend(foreign::programs(place)?);
    Ok(findings)
}

/// The level of kernel support, followed by a finding for each missing feature.
fn kernel_level(support: KernelSupport) -> Vec<Finding> {
    if support == KernelSupport::FULL {
        return vec![Finding::ok("kernel", "full nftables support")];
    }
    let missing = joined(support.missing().map(Feature::name), ",");
    let level = Finding::new("kernel", Severity::Limited, format!("lacks {missing}"));
    let describe = |feature: Feature| {
        let finding = Finding::new(feature.to_string(), Severity::Limited, format!("need {}", feature.requirement()));
        finding.costs(fallback_cost(feature).unwrap_or_else(|| "faults behave the same, with more rules".into()))
    };
    [level.costs("playdead uses fallback rules")].into_iter().chain(support.missing().map(describe)).collect()
}

/// Validates a fault's rules with a dry-run transaction.
fn refusal(nft: &Nft, fault: &Fault, facts: &NetnsFacts) -> Result<Option<Refused>> {
    let mut trial = Builder::new(facts.loopback);
    trial.add(&compile(fault, facts));
    nft.check(&trial.finalize_dry())
}

/// Creates a delay line and validates its rules without committing them. `slow` is optional, so that a kernel or
/// container that supports every other kind still passes.
fn try_slow(place: &NetnsTarget, kind: Kind) -> Finding {
    let attempt = || {
        let request = FaultRequest::new(kind, parse_peers("127.0.0.9").map_err(Error::msg)?);
        let request = ResolvedRequest::without_nodes(FaultRequest {
            name: "doctor-trial".parse().ok(),
            lifetime: Lifetime::Held,
            allow_lockout: true,
            allow_host_network: true,
            ..request
        });
        let targets = std::slice::from_ref(place);
        let sockets = &mut Sockets::default();
        validate(&plan_fault(targets, &request, PlanOptions::default(), sockets, &|at, peer| look_up(&at.ns, peer))?)
    };
    match attempt() {
        Ok(()) => Finding::ok(kind.verb(), "accepted"),
        Err(error) => {
            Finding::new(kind.verb(), Severity::Limited, error.root_cause().to_string()).costs("slow is unavailable")
        }
    }
}

/// Finding a local process and judging a fault need the kernel's lists of sockets.
fn try_socket_lists(snapshot: &Snapshot) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (protocol, module) in [(Protocol::Tcp, "tcp_diag"), (Protocol::Udp, "udp_diag")] {
        if let Err(error) = snapshot.listeners(protocol) {
            let found = format!("the kernel failed to list sockets: {}", error.root_cause());
            let finding = Finding::new(module, Severity::Missing, found)
                .costs("process faults (dead-process, hung-process, hush) fail for a server in the target");
            findings.push(finding.mend(format!("modprobe {module}")));
        }
    }
    findings
}

/// Like `slow`, `--scope` is optional.
fn try_scope(support: KernelSupport) -> Finding {
    let problem = if support.has(Feature::Cgroup) {
        Program::check_support().err().map(|error| error.to_string())
    } else {
        Some(format!("needs {}", Feature::Cgroup))
    };
    match problem {
        None => Finding::ok("--scope", "cgroups can be created and matched"),
        Some(problem) => Finding::new("--scope", Severity::Limited, problem).costs("--scope is unavailable"),
    }
}

fn taken(what: &str, refused: Option<Refused>) -> Finding {
    match refused {
        None => Finding::ok(what, "accepted"),
        Some(refused) => Finding::new(what, Severity::Missing, refused.to_string()),
    }
}

/// A fault of this kind for documentation addresses.
pub(crate) fn example_fault(kind: Kind) -> Fault {
    let texts = if kind.needs_port() { ["192.0.2.1:2379", "[2001:db8::1]:2379"] } else { ["192.0.2.1", "2001:db8::1"] };
    let peers = texts.iter().filter_map(|text| text.parse::<PeerSpec>().ok()).filter_map(|spec| match spec.host {
        Host::Net(net) => Some(ResolvedPeer { net, ports: spec.ports, label: None }),
        _ => None,
    });
    let share = block_inbound(peers.collect(), Lifetime::Open);
    let mut fault = Fault { kind, direction: Direction::Both, since: "2026-01-01T00:00:00Z".into(), ..share };
    fault.name = Name::made_up(kind, "example", fault.digest());
    fault
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linux::snapshot::description::Description;

    #[test]
    fn a_kernel_without_udp_diag_does_not_pass() {
        let host = Description::host("10.0.0.1/24");
        assert!(try_socket_lists(&host.snapshot()).is_empty());

        let findings = try_socket_lists(&host.without_udp_diag().snapshot());
        let found: Vec<_> = findings.iter().map(|one| (one.state, one.mend.as_deref())).collect();
        assert_eq!(found, [(Severity::Missing, Some("modprobe udp_diag"))]);
    }
}
