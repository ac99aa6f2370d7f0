//! The `outcome` request, which gives clients the verdict instead of the means to compute it.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::fault::Name;
use crate::inject::FaultEvidence;
use crate::ops::DropReport;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OutcomeRequest {
    pub(super) name: Option<Name>,
    /// The `key` that the fault was injected with.
    pub(super) key: Option<String>,
    #[serde(default)]
    pub(super) heal: bool,
    #[serde(default, rename = "require-hits")]
    pub(super) require_hits: bool,
}

impl OutcomeRequest {
    /// The fields are documented in docs/session.md.
    pub(super) fn reply(&self, name: &Name, evidence: &FaultEvidence, notes: &[String], is_active: bool) -> Value {
        let (mut reply, verdict) = (json!(evidence), evidence.verdict());
        reply["name"] = json!(name);
        reply["active"] = is_active.into();
        reply["verdict"] = json!(verdict);
        reply["fails"] = verdict.fails(self.require_hits).into();
        reply["problems"] = evidence.explain(&name.to_string()).into();
        reply["notes"] = notes.into();
        if let Some(dropped) = evidence.dropped {
            reply["dropped"] = json!(DropReport::from(dropped));
        }
        reply
    }
}
