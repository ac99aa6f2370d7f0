//! Draws the fidelity matrix as an SVG picture.

use svg::Document;
use svg::node::element::{Group, Rectangle, Text};

use crate::failures::Failure;
use crate::level::Level;
use crate::places::Location;
use crate::report::{Column, Found, Tally, columns, rows};

const MARGIN: usize = 16;
/// Width of the row labels.
const LABELS: usize = 410;
/// Top of the first row.
const HEAD: usize = 195;
const CELL: (usize, usize) = (40, 40);
const BYSTANDER_WIDTH: usize = 60;
/// Space between two groups of columns.
const GAP: usize = 12;

/// Cell colors and their legend entries.
const EQUAL: (&str, &str) = ("#a6d8a8", "all probes identical");
const NAMED: (&str, &str) = ("#ffe08a", "known difference (docs/evidence/fidelity.md)");
const WRONG: (&str, &str) = ("#ef8a80", "unexpected difference");
const NEVER: (&str, &str) = ("#ffffff", "not run");
const NONE: (&str, &str) = ("#e4e4e4", "not applicable or not tested");

const TITLE: &str = "Can a client tell a playdead fault from the real failure?";
const FALLBACK_TITLE: &str = "Can a client tell the fallback for older kernels from the real failure?";
const METHOD: &str = "Each failure is caused once for real and once with playdead. A client runs the same probes \
                      against both: TCP connect, open connections, UDP, ping, an etcd watch.";
const KEY: &str = "Each cell shows identical probes / all probes. Identical means the same result or error, the same \
                   packets, and the same timing within the test's tolerance.";
const BYSTANDERS: &str = "Bystanders must work or fail as after the real failure: another server on the same port, another \
                          port on the peer's host, and another program there that connects to the same port elsewhere.";
const SCOPED: &str = "In a scoped row, only one client must see the failure. Another client of the same server must not notice the fault.";

pub(crate) fn picture(found: &Found) -> Document {
    let (columns, rows) = (columns(found.level), rows(found.level));
    let below = HEAD + rows.len() * CELL.1;
    let (width, height) = (x_of(&columns, columns.len()) + MARGIN, below + 76);
    let title = if found.level == Level::Full { TITLE } else { FALLBACK_TITLE };
    let mut document = Document::new()
        .set("viewBox", (0, 0, width, height))
        .set("font-family", "sans-serif")
        .set("font-size", 13)
        .add(rectangle((0, 0), (width, height), "#ffffff", "none"))
        .add(text((MARGIN, 32), "start", title).set("font-size", 21).set("font-weight", "bold"))
        .add(text((MARGIN, 58), "start", METHOD))
        .add(text((MARGIN, 77), "start", KEY))
        .add(text((MARGIN, 96), "start", BYSTANDERS))
        .add(heads(&columns));
    if rows.iter().any(|failure| failure.is_scoped) {
        document = document.add(text((MARGIN, 115), "start", SCOPED));
    }
    for (number, failure) in rows.into_iter().enumerate() {
        document = document.add(row(found, &columns, HEAD + number * CELL.1, failure));
    }
    document.add(legend(below + 14)).add(text((MARGIN, below + 60), "start", &found.summary()))
}

fn width_of(column: Column) -> usize {
    match column {
        Column::Probes(..) => CELL.0,
        Column::Bystander(_) => BYSTANDER_WIDTH,
    }
}

/// The three lines of a column's heading. The first names its group.
fn labels(column: Column) -> [String; 3] {
    match column {
        Column::Probes(location, vantage, family) => {
            let location = match location {
                Location::Segment => "on the client's subnet",
                Location::Routed => "behind a router",
                Location::Translated => "behind NAT",
                Location::Loopback => "on localhost",
            };
            [location.to_owned(), vantage.name().to_owned(), format!("IP{}", family.name())]
        }
        Column::Bystander(bystander) => {
            ["Bystanders", "another", bystander.name().trim_start_matches("other-")].map(str::to_owned)
        }
    }
}

fn x_of(columns: &[Column], number: usize) -> usize {
    let gaps = columns.windows(2).take(number).filter(|pair| labels(pair[0])[0] != labels(pair[1])[0]).count();
    MARGIN + LABELS + columns[..number].iter().copied().map(width_of).sum::<usize>() + gaps * GAP
}

fn heads(columns: &[Column]) -> Group {
    Group::new()
        .add(text((MARGIN, HEAD - 26), "start", "Real failure of the peer"))
        .add(command_text(HEAD - 9, "Command that simulates it"))
        .add(heading(columns, 0, "The peer is"))
        .add(heading(columns, 1, "playdead runs on the"))
        .add(heading(columns, 2, "Protocol"))
}

/// One line of column headings. Adjacent columns share a box if their labels agree down to this line.
fn heading(columns: &[Column], line: usize, caption: &str) -> Group {
    let y = HEAD - 72 + line * 24;
    let mut group = Group::new().add(text((MARGIN + LABELS - 8, y + 17), "end", caption).set("font-weight", "bold"));
    let mut first = 0;
    for span in columns.chunk_by(|a, b| labels(*a)[..=line] == labels(*b)[..=line]) {
        let (x, width) = (x_of(columns, first), span.len() * width_of(span[0]));
        group = group
            .add(rectangle((x, y), (width, 24), "#f2f5fa", "#666666"))
            .add(text((x + width / 2, y + 17), "middle", &labels(span[0])[line]).set("font-size", 12));
        first += span.len();
    }
    group
}

fn command(failure: &Failure) -> String {
    let rest = match failure {
        Failure { mend: Some(_), .. } => ", then playdead heal".to_owned(),
        Failure { name: "killed-filtered" | "scoped-killed-filtered", .. } => ", then kill -9".to_owned(),
        Failure { elsewhere: "", .. } => String::new(),
        Failure { elsewhere, .. } => format!(" [{}]", elsewhere.trim()),
    };
    let scope = if failure.is_scoped { " --scope pid:N" } else { "" };
    format!("playdead {}{scope}{rest}", failure.command.replace("PORTS", "HOST:PORT"))
}

fn command_text(y: usize, content: &str) -> Text {
    text((MARGIN, y), "start", content).set("font-family", "monospace").set("fill", "#08519c")
}

fn row(found: &Found, columns: &[Column], y: usize, failure: &Failure) -> Group {
    let mut group = Group::new()
        .add(rectangle((MARGIN, y), (LABELS, 1), "#cccccc", "none"))
        .add(text((MARGIN, y + 17), "start", failure.what))
        .add(command_text(y + 33, &command(failure)));
    for (number, column) in columns.iter().enumerate() {
        let tally = found.tally(failure.name, *column);
        let (x, width) = (x_of(columns, number), width_of(*column));
        group = group.add(rectangle((x, y), (width, CELL.1), fill(tally).0, "#666666"));
        group = group.add(text((x + width / 2, y + 24), "middle", &tally.text()).set("font-size", 12));
    }
    group
}

fn fill(tally: Tally) -> (&'static str, &'static str) {
    match tally {
        _ if tally.cells() == 0 => NONE,
        Tally { wrong: 1.., .. } => WRONG,
        Tally { missing: 1.., .. } => NEVER,
        Tally { named: 1.., .. } => NAMED,
        _ => EQUAL,
    }
}

fn legend(y: usize) -> Group {
    let mut group = Group::new();
    for (number, (colour, meaning)) in [EQUAL, NAMED, WRONG, NEVER, NONE].into_iter().enumerate() {
        let x = MARGIN + number * 270;
        group = group.add(rectangle((x, y), (18, 18), colour, "#666666"));
        group = group.add(text((x + 24, y + 14), "start", meaning));
    }
    group
}

fn rectangle(at: (usize, usize), size: (usize, usize), fill: &str, stroke: &str) -> Rectangle {
    let rectangle = Rectangle::new().set("x", at.0).set("y", at.1).set("width", size.0).set("height", size.1);
    rectangle.set("fill", fill).set("stroke", stroke)
}

fn text(at: (usize, usize), anchor: &str, content: &str) -> Text {
    Text::new(content).set("x", at.0).set("y", at.1).set("text-anchor", anchor)
}
