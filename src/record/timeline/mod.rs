//! Draws a record as an SVG timeline with one row per node, or per round of a drill.

mod rounds;
mod rows;
mod style;
#[cfg(test)]
mod tests;
mod text;

use svg::Document;
use svg::node::element::{Group, Line, Rectangle, Text, Title};

use self::rounds::Chart;
use self::rows::{Item, Row, Strip, rows};
use self::style::{
    BAD, COMMAND, FAILED, FAINT, FAULT, GAP, GOOD, INK, LEADER, MARK, MET, Paint, REAL, STRIP, UNTESTED, health_style,
};
use self::text::{describe_step, failures, verdict};
pub(crate) use self::text::{truncate, wrapped};
use super::event::{MemberState, RunResult};
use super::story::Story;

/// Left edge and width of the chart, in pixels.
const LEFT: f64 = 150.0;
const CHART: f64 = 1030.0;
const WIDTH: f64 = LEFT + CHART + 20.0;
/// Default font size.
const SMALL: f64 = 11.0;
/// Height of one lane of bars.
const LANE: f64 = 17.0;
/// Estimated character width at the default font size.
const LETTER: f64 = 6.7;
/// Bars that need more lanes than this share the last lane and have no label.
const MAX_LANES: usize = 12;
/// In a row with more bars than this, only failures are labelled.
const MAX_LABELS: usize = 24;
/// In a run with more steps than this, only failed steps are listed.
const MAX_LISTED_STEPS: usize = 60;
/// Maximum length of a line of text, in characters.
const LINE: usize = 150;
/// Left edge of the descriptions in the list of steps.
const TEXT: f64 = 145.0;

impl Paint {
    fn bar(self, x: f64, y: f64, width: f64, height: f64) -> Rectangle {
        let bar = rectangle(x, y, width, height, self.fill).set("stroke", "#444444");
        bar.set("stroke-width", self.outline).set("stroke-dasharray", self.dashes)
    }
}

pub(super) fn svg(story: &Story) -> String {
    let end = story.end.max(1.0);
    let chart =
        if story.drill.is_some() { rounds::chart(story) } else { Chart { start: 0.0, end, rows: rows(story, end) } };

    let mut page = Page { y: 0.0, start: chart.start, end: chart.end, body: Group::new() };
    page.head(story);
    let top = page.y;
    page.y += 20.0;
    for row in &chart.rows {
        page.row(row);
    }
    page.axis(top);
    if story.drill.is_some() {
        page.legend(&[(GAP, "client fails or waits"), (MARK, "limit or recovery")]);
        page.time_legend();
    } else {
        page.legend(&[
            (LEADER, "cluster leader"),
            (COMMAND, "command or probe"),
            (MET, "expectation met"),
            (FAILED, "failed"),
        ]);
        page.health_legend(story);
    }
    page.y += 12.0;
    page.steps(story);
    let height = page.y + 10.0;
    let style = format!("font-family: 'DejaVu Sans', Verdana, Arial, sans-serif; font-size: {SMALL}px");
    Document::new()
        .set("viewBox", (0.0, 0.0, WIDTH, height))
        .set("width", WIDTH)
        .set("height", height)
        .set("style", style)
        .add(rectangle(0.0, 0.0, WIDTH, height, "white"))
        .add(page.body)
        .to_string()
}

struct Page {
    /// The vertical position of the next element.
    y: f64,
    /// The times at the left and the right edge, in milliseconds.
    start: f64,
    end: f64,
    body: Group,
}

impl Page {
    fn x(&self, ms: f64) -> f64 {
        LEFT + CHART * ((ms - self.start) / (self.end - self.start)).clamp(0.0, 1.0)
    }

    fn add(&mut self, node: impl Into<Box<dyn svg::Node>>) {
        svg::Node::append(&mut self.body, node);
    }

    fn text(&mut self, x: f64, y: f64, text: &str, fill: &str, more: &[(&str, &str)]) {
        let node = Text::new(text).set("x", round(x)).set("y", round(y)).set("fill", fill);
        self.add(more.iter().fold(node, |node, (name, value)| node.set(*name, *value)));
    }

    /// A colored banner with the verdict, followed by the failures and the scenario's description.
    fn head(&mut self, story: &Story) {
        let color = match story.outcome {
            Some(RunResult::Passed) => GOOD,
            _ if story.is_untested() => UNTESTED,
            _ => BAD,
        };
        self.add(rectangle(0.0, 0.0, WIDTH, 36.0, color));
        let title = format!("{}: {}", verdict(story), story.name);
        self.text(12.0, 24.0, &title, "white", &[("font-size", "17"), ("font-weight", "bold")]);
        let wall = story.events.first().and_then(|first| first.wall.get(..19)).unwrap_or_default().replace('T', " ");
        let facts = format!("{:.1} s, seed {}, started {wall} UTC", story.end / 1e3, story.seed);
        self.text(WIDTH - 12.0, 23.0, &facts, "white", &[("text-anchor", "end")]);
        self.y = 40.0;
        let last_line = story.drill.as_ref().and_then(|drill| drill.verdict.as_ref());
        for line in last_line.into_iter().chain(&failures(story)).flat_map(|text| wrapped(text, LINE)) {
            self.text(12.0, self.y + 14.0, &line, color, &[("font-weight", "bold")]);
            self.y += 17.0;
        }
        for line in wrapped(story.about, LINE) {
            self.y += 14.0;
            self.text(12.0, self.y, &line, INK, &[]);
        }
        self.y += 10.0;
    }

    fn row(&mut self, row: &Row) {
        let top = self.y;
        self.y += 4.0;
        let lanes = self.items(&row.items);
        #[expect(clippy::cast_precision_loss, reason = "a dozen")]
        let height = lanes as f64 * LANE;
        self.y += height.max(LANE);
        for strip in &row.strips {
            self.strip(strip);
        }
        self.y += 4.0;
        self.text(12.0, top + 16.0, &row.name, INK, &[("font-weight", "bold"), ("font-size", "12")]);
        self.add(line([0.0, self.y], [WIDTH, self.y], "#bbbbbb"));
    }

    /// Draws each item in the first lane in which it and its label overlap nothing. Returns the number of lanes.
    fn items(&mut self, items: &[Item]) -> usize {
        let mut taken: Vec<f64> = Vec::new();
        for item in items {
            let has_label = items.len() <= MAX_LABELS || item.paint.fill == FAILED.fill;
            let x0 = self.x(item.from);
            let x1 = self.x(item.to).max(self.x(item.from) + 3.0);
            #[expect(clippy::cast_precision_loss, reason = "a few dozen letters")]
            let width = if has_label { item.label.chars().count() as f64 * LETTER } else { -4.0 };
            // A label left of its bar is right-aligned, so that it ends at the bar in any font.
            let (text, anchor, left, right) = if width + 6.0 <= x1 - x0 {
                (x0 + 4.0, "start", x0, x1)
            } else if x1 + 4.0 + width <= LEFT + CHART {
                (x1 + 4.0, "start", x0, x1 + 4.0 + width)
            } else if x0 - 4.0 - width >= LEFT {
                (x0 - 4.0, "end", x0 - 4.0 - width, x1)
            } else {
                (LEFT, "start", LEFT, x1)
            };
            let lane = taken.iter().position(|end| *end + 4.0 <= left).unwrap_or(taken.len());
            let lane = lane.min(MAX_LANES - 1);
            let full = !has_label || (lane < taken.len() && taken[lane] + 4.0 > left);
            if lane == taken.len() {
                taken.push(right);
            }
            taken[lane] = taken[lane].max(right);
            #[expect(clippy::cast_precision_loss, reason = "a dozen")]
            let y = self.y + lane as f64 * LANE;
            let bar = item.paint.bar(x0, y + 1.0, x1 - x0, LANE - 3.0);
            self.add(bar.add(Title::new(item.label.as_str())));
            if !full {
                self.text(text, y + 12.0, &item.label, INK, &[("text-anchor", anchor)]);
            }
        }
        taken.len()
    }

    fn strip(&mut self, (name, marks): &Strip) {
        let y = self.y + 2.0;
        self.text(LEFT - 6.0, y + 8.0, name, FAINT, &[("text-anchor", "end"), ("font-size", "9")]);
        for (from, to, (height, fill)) in marks {
            let x0 = self.x(*from);
            let x1 = self.x(*to);
            self.add(rectangle(x0, y + STRIP - height, (x1 - x0).max(0.5), *height, fill));
        }
        self.y += STRIP + 4.0;
    }

    fn axis(&mut self, top: f64) {
        let step = tick(self.end - self.start);
        let mut at = self.start - self.start % step;
        let mut grid = Group::new();
        while at <= self.end {
            let x = self.x(at);
            let seconds = at / 1e3;
            let label = if step < 1000.0 { format!("{seconds:.1} s") } else { format!("{seconds:.0} s") };
            let label = Text::new(label).set("x", round(x)).set("y", round(top + 12.0)).set("fill", FAINT);
            grid = grid.add(line([x, top + 16.0], [x, self.y], "#dddddd")).add(label.set("text-anchor", "middle"));
            at += step;
        }
        // Behind everything else.
        let front = std::mem::replace(&mut self.body, grid);
        self.add(front);
    }

    fn legend(&mut self, others: &[(Paint, &str)]) {
        let failures = [(FAULT, "simulated fault"), (REAL, "real failure (e.g. kill)")];
        self.y += 20.0;
        self.text(12.0, self.y, "Bars", FAINT, &[]);
        for ((paint, text), x) in failures.iter().chain(others).zip(legend_columns()) {
            self.add(paint.bar(x, self.y - 10.0, 22.0, 12.0));
            self.text(x + 28.0, self.y, text, INK, &[]);
        }
    }

    fn time_legend(&mut self) {
        self.y += 18.0;
        self.text(12.0, self.y, "Time", FAINT, &[]);
        let text = "0 s is the start of each round's failure. The times below count from the start of the drill.";
        self.text(LEFT, self.y, text, INK, &[]);
    }

    fn health_legend(&mut self, story: &Story) {
        let states = [
            (MemberState::Quorum, "responds, has quorum"),
            (MemberState::Live, "responds, no quorum seen"),
            (MemberState::Silent, "no response"),
            (MemberState::Unknown, "could not be checked"),
        ];
        self.y += 18.0;
        self.text(12.0, self.y, "Health", FAINT, &[]);
        for ((state, text), x) in states.into_iter().zip(legend_columns()) {
            let (height, fill) = health_style(state);
            self.add(rectangle(x, self.y - height, 22.0, height, fill));
            self.text(x + 28.0, self.y, text, INK, &[]);
        }
        self.y += 18.0;
        let source = format!("From {}. A change is drawn when it was observed.", story.evidence_text());
        self.text(legend_columns().next().unwrap_or_default(), self.y, &source, FAINT, &[]);
    }

    /// Lists the steps below the chart.
    fn steps(&mut self, story: &Story) {
        let lists_all = story.steps.len() <= MAX_LISTED_STEPS;
        if !lists_all {
            self.y += 15.0;
            let text =
                format!("Only failed steps are listed here. See summary.md for all {} steps.", story.steps.len());
            self.text(12.0, self.y, &text, FAINT, &[]);
        }
        for step in story.steps.iter().filter(|step| lists_all || step.has_failed()) {
            self.y += 15.0;
            let (mark, fill, text_fill) = match step.end {
                _ if step.is_untested() => ("?", UNTESTED, UNTESTED),
                _ if step.has_failed() => ("✗", BAD, BAD),
                _ if step.is_waived() => ("–", UNTESTED, UNTESTED),
                Some(_) => ("✓", GOOD, INK),
                None => ("…", FAINT, INK),
            };
            self.text(12.0, self.y, mark, fill, &[]);
            self.text(28.0, self.y, step.id, INK, &[]);
            let at = format!("{:.2} s", step.begin / 1e3);
            self.text(TEXT - 12.0, self.y, &at, FAINT, &[("text-anchor", "end")]);
            for (index, line) in describe_step(story, step).iter().flat_map(|text| wrapped(text, LINE)).enumerate() {
                self.y += if index > 0 { 13.0 } else { 0.0 };
                self.text(if index > 0 { TEXT + 16.0 } else { TEXT }, self.y, &line, text_fill, &[]);
            }
        }
    }
}

fn legend_columns() -> impl Iterator<Item = f64> {
    (0..).map(|column| LEFT + 185.0 * f64::from(column))
}

fn rectangle(x: f64, y: f64, width: f64, height: f64, fill: &str) -> Rectangle {
    let sides = [("x", x), ("y", y), ("width", width), ("height", height)];
    sides.into_iter().fold(Rectangle::new(), |node, (name, value)| node.set(name, round(value))).set("fill", fill)
}

fn line([x1, y1]: [f64; 2], [x2, y2]: [f64; 2], stroke: &str) -> Line {
    let ends = [("x1", x1), ("y1", y1), ("x2", x2), ("y2", y2)];
    ends.into_iter().fold(Line::new(), |line, (name, value)| line.set(name, round(value))).set("stroke", stroke)
}

/// The interval between axis ticks in milliseconds, chosen to give at most a dozen ticks.
fn tick(end: f64) -> f64 {
    let mut step = 100.0;
    for factor in [2.0, 2.5, 2.0].into_iter().cycle() {
        if end / step <= 12.0 {
            break;
        }
        step *= factor;
    }
    step
}

fn round(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}
