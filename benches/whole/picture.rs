//! Draws the headline results as a bar chart of ratios.

use std::ops::RangeInclusive;

use anyhow::{Context, Result};
use svg::Document;
use svg::node::element::{Group, Line, Rectangle, Text};

use crate::report::{Row, number};

struct Headline {
    task: &'static str,
    baseline: &'static str,
    /// The names of the task and the baseline in the full results.
    source: (&'static str, &'static str),
}

const HEADLINES: [Headline; 8] = [
    Headline {
        task: "Inject one fault",
        baseline: "nft -f, minimal drop rules",
        source: ("one fault, applied", "nft -f, nft delete table"),
    },
    Headline {
        task: "Inject and heal one fault",
        baseline: "iptables-nft, 4 calls",
        source: ("one fault, applied and healed", "iptables (nf_tables), four times"),
    },
    Headline {
        task: "Inject and heal one fault",
        baseline: "iptables-legacy, 4 calls",
        source: ("one fault, applied and healed", "iptables (legacy), four times"),
    },
    Headline {
        task: "Block 10,000 addresses",
        baseline: "nft -f, minimal drop rules",
        source: ("10000 addresses, applied", "nft -f"),
    },
    Headline {
        task: "Partition 30 namespaces",
        baseline: "nft -f in each, in sequence",
        source: ("30 namespaces, partition", "nft -f in each"),
    },
    Headline {
        task: "Heal 30 namespaces",
        baseline: "nft delete in each, in sequence",
        source: ("30 namespaces, heal", "nft delete table in each"),
    },
    Headline {
        task: "Unrelated TCP round trip *",
        baseline: "no rules",
        source: ("a round trip within one thread, beside 1000 cut peers", "no rules"),
    },
    Headline {
        task: "Unrelated TCP round trip *",
        baseline: "iptables-nft, 2 rules per peer",
        source: ("a round trip within one thread, beside 1000 cut peers", "1000 peers by iptables (nf_tables)"),
    },
];

const TITLE: &str = "playdead compared with hand-written nft and iptables rules";
const NOTES: [&str; 2] = [
    "Ratio: playdead's time divided by the baseline's, median over all rounds, log scale. Thin lines span the quartiles.",
    "* While 1,000 other peers are blocked. Client and server share one thread, so scheduling does not hide the overhead.",
];

const WIDTH: f64 = 1080.0;
const MARGIN: f64 = 16.0;
const TOP: f64 = 92.0;
const ROW_HEIGHT: f64 = 32.0;
const BOTTOM: f64 = TOP + 8.0 * ROW_HEIGHT;
/// Position and alignment of the text columns.
const COLUMNS: [(f64, &str); 5] = [(MARGIN, "start"), (220.0, "start"), (510.0, "end"), (590.0, "end"), (655.0, "end")];
/// The axis covers these powers of two.
const POWERS: RangeInclusive<i32> = -4..=3;
const AXIS_LEFT: f64 = 690.0;
const PIXELS_PER_POWER: f64 = 52.0;
const FASTER: &str = "#3182bd";
const SLOWER: &str = "#d95f0e";

/// Fails if `rows` lacks one of the headline results.
pub(crate) fn draw(rows: &[Row]) -> Result<Document> {
    let height = BOTTOM + 56.0;
    let mut document = Document::new()
        .set("viewBox", (0, 0, WIDTH, height))
        .set("font-family", "sans-serif")
        .set("font-size", 13)
        .add(rectangle(0.0, 0.0, WIDTH, height, "#ffffff"))
        .add(label(MARGIN, 30.0, "start", TITLE).set("font-size", 18).set("font-weight", "bold"))
        .add(cells(TOP - 10.0, ["Task", "Compared with", "playdead", "Baseline", "Ratio"]).set("font-weight", "bold"))
        .add(axis());
    for (headline, index) in HEADLINES.iter().zip(0..) {
        document = document.add(draw_row(rows, headline, TOP + ROW_HEIGHT * f64::from(index))?);
    }
    for (note, offset) in NOTES.into_iter().zip([24.0, 42.0]) {
        document = document.add(label(MARGIN, BOTTOM + offset, "start", note).set("font-size", 12));
    }
    Ok(document)
}

fn draw_row(rows: &[Row], headline: &Headline, top: f64) -> Result<Group> {
    let (row, (_, baseline, ratio)) = rows
        .iter()
        .filter_map(|row| Some((row, row.beside.as_ref()?)))
        .find(|(row, (name, ..))| (row.what.as_str(), name.as_str()) == headline.source)
        .with_context(|| format!("no result for {:?}", headline.source))?;
    let [ours, theirs] = [row.ours.median, baseline.median].map(|value| format!("{} {}", number(value), row.unit));
    let (y, origin, end) = (top + ROW_HEIGHT / 2.0, x_of(1.0), x_of(ratio.median));
    let color = if ratio.median < 1.0 { FASTER } else { SLOWER };
    Ok(Group::new()
        .add(rectangle(MARGIN, top, WIDTH - 2.0 * MARGIN, 1.0, "#dddddd"))
        .add(cells(y + 5.0, [headline.task, headline.baseline, &ours, &theirs, &format!("{:.2}×", ratio.median)]))
        .add(rectangle(origin.min(end), y - 9.0, (end - origin).abs(), 18.0, color))
        .add(rectangle(x_of(ratio.low), y - 1.0, x_of(ratio.high) - x_of(ratio.low), 2.0, "#222222")))
}

fn cells(y: f64, texts: [&str; 5]) -> Group {
    COLUMNS.into_iter().zip(texts).fold(Group::new(), |group, ((x, anchor), text)| group.add(label(x, y, anchor, text)))
}

fn axis() -> Group {
    let mut group = Group::new()
        .add(label(x_of(1.0) - 10.0, TOP - 32.0, "end", "← playdead is faster").set("fill", FASTER))
        .add(label(x_of(1.0) + 10.0, TOP - 32.0, "start", "playdead is slower →").set("fill", SLOWER));
    for power in POWERS {
        let (x, factor) = (x_of(2f64.powi(power)), 1 << power.abs());
        let text = if power < 0 { format!("1/{factor}") } else { format!("{factor}×") };
        let stroke = if power == 0 { "#000000" } else { "#dddddd" };
        group = group.add(line(x, TOP - 4.0, BOTTOM, stroke, 1.0)).add(label(x, TOP - 10.0, "middle", &text));
    }
    group
}

fn x_of(ratio: f64) -> f64 {
    let (first, last) = (f64::from(*POWERS.start()), f64::from(*POWERS.end()));
    (AXIS_LEFT + PIXELS_PER_POWER * (ratio.log2().clamp(first, last) - first)).round()
}

fn rectangle(x: f64, y: f64, width: f64, height: f64, fill: &str) -> Rectangle {
    Rectangle::new().set("x", x).set("y", y).set("width", width).set("height", height).set("fill", fill)
}

fn line(x: f64, y1: f64, y2: f64, stroke: &str, width: f64) -> Line {
    Line::new().set("x1", x).set("x2", x).set("y1", y1).set("y2", y2).set("stroke", stroke).set("stroke-width", width)
}

fn label(x: f64, y: f64, anchor: &str, content: &str) -> Text {
    Text::new(content).set("x", x).set("y", y).set("text-anchor", anchor)
}
