//! The requests in docs/json.md.

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::channel::parse;
use super::faults::Faults;
use super::heal::SessionHeal;
use super::outcome::OutcomeRequest;
use super::requests::{Inject, Partition};
use super::target::RequestTarget;
use crate::cluster::Cluster;
use crate::error::{Usage, all_of};
use crate::fault::Name;
use crate::ops::{self, HealRequest, ProbeRequest, RenewRequest, SearchTargets, Targets};
use crate::render::{heal, probe, renew, status};

#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Operation {
    Inject(Inject),
    Partition(Partition),
    Counters { name: Name },
    Outcome(OutcomeRequest),
    Heal(HealRequest),
    Renew(RenewRequest),
    Status {},
    Probe(ProbeRequest),
}

impl Operation {
    /// Removes the `key` of a request that injects a fault.
    pub(super) fn take_key(request: &mut Map<String, Value>) -> Result<Option<String>, Usage> {
        let injects = request.get("do").is_some_and(|operation| operation == "inject" || operation == "partition");
        if !injects {
            return Ok(None);
        }
        request.remove("key").map(parse).transpose()
    }

    pub(super) fn names_fault(&self) -> bool {
        match self {
            Self::Counters { .. } | Self::Outcome(_) | Self::Renew(_) => true,
            Self::Heal(request) => !request.names.is_empty(),
            Self::Inject(_) | Self::Partition(_) | Self::Status {} | Self::Probe(_) => false,
        }
    }

    pub(super) fn run(
        self,
        faults: &mut Faults,
        target: RequestTarget,
        key: Option<String>,
        is_strict: bool,
    ) -> Result<Value> {
        let no_nodes = &Cluster::empty();
        let (outcome, errors) = match self {
            Self::Inject(request) => {
                let target = target.opened?;
                let namespace = target.ns.id()?;
                let requires_hits = is_strict || request.require_hits.unwrap_or(true);
                let prepared = request.prepare(target, requires_hits, &mut faults.sockets)?;
                return faults.commit(Some(namespace), prepared, key, requires_hits);
            }
            Self::Partition(request) => {
                target.opened?;
                let requires_hits = is_strict || request.require_hits.unwrap_or(true);
                let prepared = request.prepare(requires_hits, &mut faults.sockets)?;
                return faults.commit(None, prepared, key, requires_hits);
            }
            Self::Counters { name } => return faults.counters(&name, target),
            Self::Outcome(mut request) => {
                if is_strict {
                    request.require_hits = Some(true);
                }
                return faults.outcome(&request, target);
            }
            Self::Heal(mut request) => {
                request.strict |= is_strict;
                let SessionHeal { report, early_ends } = super::heal::run(faults, &request, target)?;
                let mut outcome = heal::render(&report, request.names.is_empty());
                if !early_ends.is_empty() {
                    outcome.notes.extend(early_ends.iter().map(|(name, why)| format!("{name} ended early: {why}")));
                    outcome.document["early_ends"] = early_ends.into_iter().map(|(_, why)| why).collect();
                }
                (outcome, report.errors)
            }
            Self::Renew(request) => {
                let report = faults.renew(&request, target)?;
                (renew::render(&report), report.errors)
            }
            Self::Status {} => {
                let report = ops::status(no_nodes, SearchTargets::single(target.opened?))?;
                (status::render(&report), report.errors)
            }
            Self::Probe(request) if request.verifies_faults() => {
                let reason = if request.fault.is_empty() { "needs peers" } else { "cannot be combined with fault" };
                ensure!(request.expect.is_none(), Usage(format!("expect {reason}")));
                let report = ops::verify(no_nodes, SearchTargets::single(target.opened?), &[], &request)?;
                (probe::render_verdicts(&report), report.errors)
            }
            Self::Probe(mut request) => {
                request.imply_expectation(is_strict);
                (probe::render(&request, &ops::probe(Targets::Local(vec![target.opened?]), &request)?), Vec::new())
            }
        };
        all_of(errors).map(|()| json!(outcome))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_injection_gives_up_its_key() {
        for (operation, expected) in [("inject", Some("k")), ("partition", Some("k")), ("outcome", None)] {
            let mut request = parse(json!({ "do": operation, "key": "k" })).unwrap();
            assert_eq!(Operation::take_key(&mut request).unwrap().as_deref(), expected);
            assert_eq!(request.contains_key("key"), expected.is_none());
        }
    }

    #[test]
    fn a_heal_names_a_fault_only_with_names() {
        let names_fault = |request| parse::<Operation>(request).unwrap().names_fault();
        assert!(names_fault(json!({ "do": "heal", "names": ["db"] })));
        assert!(!names_fault(json!({ "do": "heal" })));
    }

    #[test]
    fn a_mistaken_request_is_rejected_before_it_runs() {
        for (request, reason) in [
            (json!({ "do": "heal", "names": [] }), "the list of names is empty"),
            (json!({ "do": "heal", "nmaes": ["db"] }), "unknown field"),
            (json!({ "do": "inject", "kind": "dead-host", "peers": ["10.0.0.2"], "fro": "1s" }), "unknown field"),
            (json!({ "do": "inject", "kind": "dead-host", "scope": "command" }), "invalid scope"),
            (json!({ "do": "inject", "kind": "dead-host", "scope": "process:0" }), "did not start this session"),
            (json!({ "do": "outcome", "key": "k", "require_hits": true }), "unknown field"),
        ] {
            let Err(Usage(error)) = parse::<Operation>(request.clone()) else { panic!("accepted {request}") };
            assert!(error.contains(reason), "{request}: {error}");
        }
    }
}
