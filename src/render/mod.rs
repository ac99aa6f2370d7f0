//! Turns typed reports into text and JSON, for the command line and for the replies of a session. Nothing here prints.

pub(crate) mod doctor;
pub(crate) mod fault;
pub(crate) mod flap;
pub(crate) mod heal;
pub(crate) mod probe;
pub(crate) mod quorum;
pub(crate) mod renew;
pub(crate) mod status;
pub(crate) mod table;
pub(crate) mod verdict;

use serde::Serialize;
use serde_json::Value;

use crate::error::Exit;
use crate::ops::SessionReport;
use crate::record;

/// The version of the JSON documents. It increases when a field is removed or changes its meaning.
pub(crate) const FORMAT: u32 = 1;

/// The fields of a report that become notes, errors and the exit code instead of a part of its document.
const UNDOCUMENTED_FIELDS: [&str; 3] = ["notes", "errors", "is_incomplete"];

/// The output of a subcommand.
pub(crate) type Rendered = SessionReport<Value>;

impl Rendered {
    /// A success without notes.
    pub(crate) fn new(text: String, document: Value) -> Self {
        Self { text, document, notes: Vec::new(), code: Exit::Success }
    }
}

/// Formats a JSON document as one line of output.
pub(crate) fn json(document: &Value) -> String {
    record::json(&document.to_string()) + "\n"
}

fn document(report: &impl Serialize) -> Value {
    let mut document = serde_json::json!(report);
    if let Value::Object(fields) = &mut document {
        fields.retain(|field, _| !UNDOCUMENTED_FIELDS.contains(&field.as_str()));
    }
    document["format"] = FORMAT.into();
    document
}
