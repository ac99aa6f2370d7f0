//! Renders the findings of `doctor`.

use serde_json::json;

use super::{FORMAT, Rendered, table};
use crate::error::Exit;
use crate::ops::{Finding, Severity};

pub(crate) fn render(findings: &[Finding]) -> Rendered {
    let usable = findings.iter().all(|finding| finding.state != Severity::Missing);
    let document = json!({ "format": FORMAT, "usable": usable, "findings": findings });
    Rendered { code: if usable { Exit::Success } else { Exit::Missing }, ..Rendered::new(text(findings), document) }
}

/// Prints one line per finding, so that the output works with grep.
fn text(findings: &[Finding]) -> String {
    let mut table = table::new(["STATE", "TARGET", "CHECK", "RESULT"]);
    for Finding { place, what, state, found, costs, mend } in findings {
        let costs = costs.as_ref().map_or_default(|costs| format!(": {costs}"));
        let mend = mend.as_ref().map_or_default(|mend| format!("; try: {mend}"));
        table.add_row([state.name(), place, what, &format!("{found}{costs}{mend}")]);
    }
    table::text(&table)
}
