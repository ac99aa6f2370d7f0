//! The `outcome` request, which gives clients the verdict instead of the means to compute it.

use serde::Deserialize;
use serde_json::{Value, json};

use super::keys::Keyed;
use crate::fault::{Name, Note};
use crate::inject::{FaultEvidence, UnreadCloses};
use crate::ops::DropReport;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OutcomeRequest {
    pub(super) name: Option<Name>,
    /// The `key` that the fault was injected with.
    pub(super) key: Option<String>,
    #[serde(default)]
    pub(super) heal: bool,
    /// `None` leaves the choice to the injection.
    #[serde(rename = "require-hits")]
    pub(super) require_hits: Option<bool>,
    /// The client can ask again when its test ends.
    #[serde(default)]
    pub(super) later: bool,
}

impl OutcomeRequest {
    /// The fields are documented in docs/json.md.
    pub(super) fn reply(&self, fault: &Keyed, evidence: &FaultEvidence, notes: &[Note], is_active: bool) -> Value {
        let name = &fault.slot.name;
        let verdict = evidence.verdict();
        let mut reply = json!(FaultEvidence { unread_closes: UnreadCloses::default(), ..evidence.clone() });
        reply["name"] = json!(name);
        reply["packets"] = json!(evidence.hits());
        reply["raw_packets"] = json!(evidence.packets);
        reply["active"] = is_active.into();
        reply["verdict"] = json!(verdict);
        reply["fails"] = verdict.fails(self.require_hits.unwrap_or(fault.requires_hits)).into();
        reply["problems"] = evidence.explain(&name.to_string()).into();
        reply["notes"] = Note::texts(notes).into();
        if let Some(dropped) = evidence.dropped {
            reply["dropped"] = json!(DropReport::from(dropped));
        }
        reply
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inject::Cause;
    use crate::session_server::keys::Slot;

    fn reply(require_hits: bool, packets: [u64; 2], cause: Option<Cause>) -> Value {
        let request: OutcomeRequest = serde_json::from_value(json!({ "require-hits": require_hits })).unwrap();
        let early_ends = cause.map(|cause| cause.with("why")).into_iter().collect();
        let evidence = FaultEvidence { early_ends, ..FaultEvidence::with_witness(Some(packets)) };
        let slot = Slot { namespace: None, name: "db".parse().unwrap() };
        request.reply(&Keyed::new(slot, !require_hits), &evidence, &[], true)
    }

    #[test]
    fn a_reply_has_the_documented_fields() {
        let expected = json!({
            "name": "db",
            "active": true,
            "packets": [2, 1],
            "raw_packets": [2, 1],
            "hit_by": [{ "address": null, "program": null, "pid": null }],
            "early_ends": [{ "cause": "moved", "text": "why" }],
            "gaps": [],
            "verdict": "ended-early",
            "fails": true,
            "problems": ["db ended early: why"],
            "notes": [],
        });
        assert_eq!(reply(true, [2, 1], Some(Cause::Moved)), expected);
    }

    #[test]
    fn without_require_hits_only_a_lost_fault_fails() {
        for (packets, cause, verdict, fails) in [
            ([1, 0], None, "tested", [false, false]),
            ([0, 0], None, "untested", [false, true]),
            ([1, 0], Some(Cause::Removed), "ended-early", [false, true]),
            ([1, 0], Some(Cause::Lapsed), "lost", [true, true]),
        ] {
            let replies = [false, true].map(|require_hits| reply(require_hits, packets, cause));
            assert_eq!(replies[0]["verdict"], verdict);
            assert_eq!(replies.map(|reply| reply["fails"].clone()), fails, "{verdict}");
        }
    }
}
