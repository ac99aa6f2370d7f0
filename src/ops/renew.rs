//! Extends the lease of a fault.

use anyhow::{Error, Result, anyhow, bail};
use serde::{Deserialize, Serialize};

use super::remote::{Operation, call_all};
use super::request::RenewRequest;
use super::status::remote_status;
use super::targets::{SearchTargets, Targets};
use crate::cluster::LOGIN_TIMEOUT;
use crate::fault::{Name, in_place};
use crate::inject;

#[derive(Serialize, Deserialize)]
pub(crate) struct RenewReport {
    pub(crate) name: Name,
    pub(crate) left_ms: u64,
    /// Where the fault was renewed.
    pub(crate) places: Vec<String>,
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    #[serde(default, with = "crate::error::as_reports")]
    pub(crate) errors: Vec<Error>,
}

impl RenewReport {
    pub(crate) fn new(request: &RenewRequest) -> Self {
        let left_ms = u64::try_from(request.lease.as_millis()).unwrap_or(u64::MAX);
        Self { name: request.name.clone(), left_ms, places: Vec::new(), notes: Vec::new(), errors: Vec::new() }
    }
}

pub(crate) fn renew(scope: SearchTargets, request: &RenewRequest) -> Result<RenewReport> {
    let name = &request.name;
    let mut report = RenewReport::new(request);
    if let Some(nodes) = scope.remote_nodes() {
        let mut nodes = nodes.to_vec();
        if matches!(scope, SearchTargets::AllNodes(_)) {
            let status = remote_status(&nodes, true);
            nodes = status.nodes_with(&nodes, std::slice::from_ref(name))?;
            report.errors = status.errors;
        }
        let (replies, errors) = call_all::<RenewReport>(&nodes, &Operation::Renew(request), LOGIN_TIMEOUT);
        report.places.extend(replies.into_iter().flat_map(|reply| reply.document.places));
        report.errors.extend(errors);
        return Ok(report);
    }
    let mut required = Vec::new();
    if let SearchTargets::Named(Targets::Local(targets)) = &scope {
        required.extend(targets.iter().map(|target| target.label.clone()));
    }
    report.places = inject::renew(&scope.survey()?.check()?, name, request.lease)?;
    if report.places.is_empty() {
        bail!("no fault named {name}; see `playdead status`, and select the target that has the fault");
    }
    let missed = required.iter().find(|place| !report.places.contains(place));
    report.errors.extend(missed.map(|place| anyhow!("cannot renew {name} {}: no such fault", in_place(place))));
    Ok(report)
}
