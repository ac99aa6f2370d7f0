//! Renders the report of `renew`.

use std::time::Duration;

use super::{Rendered, document};
use crate::fault::{in_place, time};
use crate::ops::RenewReport;

pub(crate) fn render(report: &RenewReport) -> Rendered {
    let lease = time::text(Duration::from_millis(report.left_ms));
    let line = |place: &String| format!("renewed {} {}: expires in {lease}\n", report.name, in_place(place));
    Rendered {
        notes: report.notes.clone(),
        ..Rendered::new(report.places.iter().map(line).collect(), document(report))
    }
}
