//! Colors and outlines of the timeline.

use crate::record::event::MemberState;

/// Height of a health strip, in pixels.
pub(super) const STRIP: f64 = 9.0;

pub(super) const INK: &str = "#222222";
pub(super) const FAINT: &str = "#666666";
pub(super) const GOOD: &str = "#1b6e2c";
pub(super) const BAD: &str = "#a01010";
pub(super) const UNTESTED: &str = "#8a5a00";

/// The style of a bar. The outlines differ so that bars are distinguishable without color.
#[derive(Debug, Clone, Copy)]
pub(super) struct Paint {
    pub(super) fill: &'static str,
    pub(super) outline: f64,
    pub(super) dashes: &'static str,
}

pub(super) const FAULT: Paint = Paint { fill: "#f9cf9f", outline: 2.0, dashes: "none" };
pub(super) const REAL: Paint = Paint { fill: "#e2d0ee", outline: 2.0, dashes: "4 2" };
pub(super) const LEADER: Paint = Paint { fill: "#fbe9a8", outline: 0.6, dashes: "none" };
pub(super) const COMMAND: Paint = Paint { fill: "#d3e6f8", outline: 1.2, dashes: "1.5 1.5" };
pub(super) const STEP: Paint = Paint { fill: "#e4e4e4", outline: 0.6, dashes: "none" };
pub(super) const MET: Paint = Paint { fill: "#c9e8cf", outline: 0.6, dashes: "none" };
pub(super) const MARK: Paint = Paint { fill: INK, outline: 0.6, dashes: "none" };
pub(super) const GAP: Paint = Paint { fill: "#f6b9b9", outline: 0.6, dashes: "none" };
pub(super) const FAILED: Paint = Paint { fill: "#f07878", outline: 2.0, dashes: "none" };

/// Height and color of a health strip. The heights differ so that the strip is readable without color.
pub(super) fn health_style(state: MemberState) -> (f64, &'static str) {
    match state {
        MemberState::Quorum => (STRIP, "#5fae6e"),
        MemberState::Live => (STRIP / 2.0, "#e0a030"),
        MemberState::Silent => (1.5, BAD),
        MemberState::Unknown => (STRIP / 4.0, "#b0b0b0"),
    }
}
