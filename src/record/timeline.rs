//! The record as a picture: time runs to the right, a row a node.

use svg::Document;
use svg::node::element::{Group, Line, Rectangle, Text, Title};

use super::event::{Event, Outcome, State};
use super::story::Story;

/// Where the chart begins, and how wide it is, in pixels.
const LEFT: f64 = 130.0;
const CHART: f64 = 1050.0;
const WIDTH: f64 = LEFT + CHART + 20.0;
/// Font sizes and the height of what stands in one lane.
const SMALL: f64 = 11.0;
const LANE: f64 = 17.0;
const STRIP: f64 = 9.0;
/// Wide enough for the letters of every usual font at the small size.
const LETTER: f64 = 6.7;
/// More lanes than these are not read by anyone: the rest is drawn without its text.
const MOST_LANES: usize = 12;
/// In a row of more things than these nobody reads their texts, and they only take room.
const MOST_TEXTS: usize = 24;
/// Of more steps than these only those are listed that have failed.
const MOST_LISTED: usize = 60;
/// As many letters as one thing may have in the chart, and in a line of the list below it.
const LABEL: usize = 46;
const LINE: usize = 150;
/// Where the text of the list below the chart begins.
const TEXT: f64 = 145.0;

const INK: &str = "#222222";
const FAINT: &str = "#888888";
const GOOD: &str = "#1b6e2c";
const BAD: &str = "#a01010";

/// How a bar looks. The outlines differ, so that kinds are told apart without colours, too.
#[derive(Debug, Clone, Copy)]
struct Paint {
    fill: &'static str,
    outline: f64,
    dashes: &'static str,
}

const FAULT: Paint = Paint { fill: "#f6b7a8", outline: 2.0, dashes: "none" };
const REAL: Paint = Paint { fill: "#e2d0ee", outline: 2.0, dashes: "4 2" };
const LEADS: Paint = Paint { fill: "#fbe9a8", outline: 0.6, dashes: "none" };
const LOOK: Paint = Paint { fill: "#d3e6f8", outline: 1.2, dashes: "1.5 1.5" };
const STEP: Paint = Paint { fill: "#e4e4e4", outline: 0.6, dashes: "none" };
const MET: Paint = Paint { fill: "#c9e8cf", outline: 0.6, dashes: "none" };
const UNMET: Paint = Paint { fill: "#e06060", outline: 2.0, dashes: "none" };

impl Paint {
    fn bar(self, x: f64, y: f64, width: f64, height: f64) -> Rectangle {
        let bar = rectangle(x, y, width, height, self.fill).set("stroke", "#444444");
        bar.set("stroke-width", self.outline).set("stroke-dasharray", self.dashes)
    }
}

/// Something in a row, from a time to a time.
struct Item {
    from: f64,
    to: f64,
    label: String,
    paint: Paint,
}

#[derive(Default)]
struct Row {
    name: String,
    items: Vec<Item>,
    /// How the member did, seen from a place, and when a fault that comes and goes was there.
    strips: Vec<Strip>,
}

/// A name, and marks from a time to a time, each with its height and colour.
type Strip = (String, Vec<(f64, f64, (f64, &'static str))>);

/// The picture.
pub(super) fn svg(story: &Story) -> String {
    let mut page = Page { y: 0.0, end: story.end.max(1.0), body: Group::new() };
    page.head(story);
    let top = page.y;
    page.y += 20.0;
    for row in rows(story, page.end) {
        page.row(&row);
    }
    page.axis(top);
    page.legend();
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
    /// Where the next thing goes.
    y: f64,
    /// The time at the right edge, in milliseconds.
    end: f64,
    body: Group,
}

impl Page {
    fn x(&self, ms: f64) -> f64 {
        LEFT + CHART * (ms / self.end).clamp(0.0, 1.0)
    }

    fn add(&mut self, node: impl Into<Box<dyn svg::Node>>) {
        svg::Node::append(&mut self.body, node);
    }

    fn text(&mut self, x: f64, y: f64, text: &str, fill: &str, more: &[(&str, &str)]) {
        let node = Text::new(text).set("x", round(x)).set("y", round(y)).set("fill", fill);
        self.add(more.iter().fold(node, |node, (name, value)| node.set(*name, *value)));
    }

    fn head(&mut self, story: &Story) {
        let colour = if story.outcome == Some(Outcome::Passed) { GOOD } else { BAD };
        self.text(12.0, 26.0, story.name, INK, &[("font-size", "17"), ("font-weight", "bold")]);
        let wall = story.events.first().and_then(|first| first.wall.get(..19)).unwrap_or_default().replace('T', " ");
        let facts = format!("{}; {:.1} s; seed {}; {wall} UTC", story.verdict(), self.end / 1e3, story.seed);
        self.text(12.0, 44.0, &facts, colour, &[("font-weight", "bold")]);
        self.y = 52.0;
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
        self.y += height.max(if row.strips.is_empty() { LANE } else { 0.0 });
        row.strips.iter().for_each(|strip| self.strip(strip));
        self.y += 4.0;
        self.text(12.0, top + 16.0, &row.name, INK, &[("font-weight", "bold"), ("font-size", "12")]);
        self.add(line([0.0, self.y], [WIDTH, self.y], "#bbbbbb"));
    }

    /// Each item in the first lane in which it and its text touch nothing. Gives how many lanes there are.
    fn items(&mut self, items: &[Item]) -> usize {
        let (mut taken, has_texts): (Vec<f64>, _) = (Vec::new(), items.len() <= MOST_TEXTS);
        for item in items {
            let (x0, x1) = (self.x(item.from), self.x(item.to).max(self.x(item.from) + 3.0));
            #[expect(clippy::cast_precision_loss, reason = "a few dozen letters")]
            let width = if has_texts { item.label.chars().count() as f64 * LETTER } else { -4.0 };
            // Before the bar, the text ends at it, however wide its letters are.
            let (text, anchor, left, right) = match () {
                () if width + 6.0 <= x1 - x0 => (x0 + 4.0, "start", x0, x1),
                () if x1 + 4.0 + width <= LEFT + CHART => (x1 + 4.0, "start", x0, x1 + 4.0 + width),
                () if x0 - 4.0 - width >= LEFT => (x0 - 4.0, "end", x0 - 4.0 - width, x1),
                () => (LEFT, "start", LEFT, x1),
            };
            let lane = taken.iter().position(|end| *end + 4.0 <= left).unwrap_or(taken.len());
            let lane = lane.min(MOST_LANES - 1);
            let full = !has_texts || (lane < taken.len() && taken[lane] + 4.0 > left);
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
            let (x0, x1) = (self.x(*from), self.x(*to));
            self.add(rectangle(x0, y + STRIP - height, (x1 - x0).max(0.5), *height, fill));
        }
        self.y += STRIP + 4.0;
    }

    fn axis(&mut self, top: f64) {
        let (step, mut at, mut grid) = (tick(self.end), 0.0, Group::new());
        while at <= self.end {
            let (x, seconds) = (self.x(at), at / 1e3);
            let label = if step < 1000.0 { format!("{seconds:.1} s") } else { format!("{seconds:.0} s") };
            let label = Text::new(label).set("x", round(x)).set("y", round(top + 12.0)).set("fill", FAINT);
            grid = grid.add(line([x, top + 16.0], [x, self.y], "#dddddd")).add(label.set("text-anchor", "middle"));
            at += step;
        }
        // Behind everything else.
        let front = std::mem::replace(&mut self.body, grid);
        self.add(front);
    }

    fn legend(&mut self) {
        self.y += 18.0;
        let mut x = 12.0;
        let states = [
            (State::Quorum, "quorum"),
            (State::Live, "live, no quorum seen"),
            (State::Silent, "silent"),
            (State::Unknown, "unknown"),
        ];
        for (state, text) in states {
            let (height, fill) = look_of(state);
            self.add(rectangle(x, self.y - height, 22.0, height, fill));
            self.text(x + 28.0, self.y, text, INK, &[]);
            x += 180.0;
        }
        for (paint, text) in [(FAULT, "fault"), (REAL, "for real"), (LEADS, "leads"), (LOOK, "looks and commands")] {
            self.add(paint.bar(x, self.y - 10.0, 22.0, 12.0));
            self.text(x + 28.0, self.y, text, INK, &[]);
            x += 100.0;
        }
        self.y += 12.0;
    }

    /// What the numbers of the first row mean.
    fn steps(&mut self, story: &Story) {
        let lists_all = story.steps.len() <= MOST_LISTED;
        if !lists_all {
            self.y += 15.0;
            let text =
                format!("{} steps: summary.md lists them, and here are only those that failed", story.steps.len());
            self.text(12.0, self.y, &text, FAINT, &[]);
        }
        for step in story.steps.iter().filter(|step| lists_all || step.failed.is_some()) {
            self.y += 15.0;
            let (mark, fill, words) = match step.failed {
                _ if step.end.is_none() => ("…", FAINT, step.text.to_owned()),
                None => ("✓", GOOD, step.text.to_owned()),
                Some(why) => ("✗", BAD, format!("{}: {why}", step.text)),
            };
            self.text(12.0, self.y, mark, fill, &[]);
            self.text(28.0, self.y, step.id, INK, &[]);
            let at = format!("{:.2} s", step.begin / 1e3);
            self.text(TEXT - 12.0, self.y, &at, FAINT, &[("text-anchor", "end")]);
            for (index, line) in wrapped(&words, LINE).iter().enumerate() {
                self.y += if index > 0 { 13.0 } else { 0.0 };
                self.text(if index > 0 { TEXT + 16.0 } else { TEXT }, self.y, line, INK, &[]);
            }
        }
    }
}

/// Full height: quorum; half: serves without one; a line: silent. So it can be read without colours.
fn look_of(state: State) -> (f64, &'static str) {
    match state {
        State::Quorum => (STRIP, "#5fae6e"),
        State::Live => (STRIP / 2.0, "#e0a030"),
        State::Silent => (1.5, BAD),
        State::Unknown => (STRIP / 4.0, "#b0b0b0"),
    }
}

fn rows(story: &Story, end: f64) -> Vec<Row> {
    let step = |step: &super::story::Step| Item {
        from: step.begin,
        to: step.end.map_or(end, |(ended, _)| ended),
        label: step.id.to_owned(),
        paint: if step.failed.is_some() { UNMET } else { STEP },
    };
    let steps = Row { name: "steps".into(), items: story.steps.iter().map(step).collect(), ..Row::default() };
    let nodes = story.nodes.iter().map(|node| Row {
        name: node.clone(),
        items: in_order(items_of_node(story, node, end)),
        strips: strips(story, node, end),
    });
    let expectations = story.events.iter().filter_map(|stamped| match &stamped.event {
        Event::Expect { what, met, took_ms, .. } => {
            let (mark, paint) = if *met { ("✓", MET) } else { ("✗", UNMET) };
            Some(ended(stamped.ms, *took_ms, &format!("{mark} {what}"), paint))
        }
        _ => None,
    });
    let expectations = in_order(expectations.collect());
    let expectations = Row { name: "expectations".into(), items: expectations, ..Row::default() };
    [steps].into_iter().chain(nodes).chain([expectations]).collect()
}

fn in_order(mut items: Vec<Item>) -> Vec<Item> {
    items.sort_by(|a, b| a.from.total_cmp(&b.from));
    items
}

/// What is known only when it has ended.
fn ended(at: f64, took: f64, label: &str, paint: Paint) -> Item {
    Item { from: (at - took).max(0.0), to: at, label: short(label), paint }
}

fn items_of_node(story: &Story, node: &str, end: f64) -> Vec<Item> {
    let faults = story.faults.iter().filter(|fault| fault.nodes.iter().any(|broken| broken == node));
    let fault = |fault: &super::story::FaultSpan| {
        let (from, to, label) = (fault.begin, fault.end.min(end), short(fault.text));
        Item { from, to, label, paint: FAULT }
    };
    let mut items: Vec<_> = faults.map(fault).collect();
    for (index, leader) in story.leaders.iter().enumerate().filter(|(_, leader)| leader.node == Some(node)) {
        let label = leader.term.map_or("leads".into(), |term| format!("leads, term {term}"));
        let to = story.leaders.get(index + 1).map_or(end, |next| next.since);
        items.push(Item { from: leader.since, to, label, paint: LEADS });
    }
    for (index, stamped) in story.events.iter().enumerate() {
        match &stamped.event {
            Event::Node { node: touched, did, .. } if touched == node => {
                let (label, undone) = match did.as_str() {
                    "kill" => ("process killed", "start"),
                    "stop" => ("process stopped", "start"),
                    "pause" => ("process paused", "resume"),
                    "unplug" => ("unplugged", "plug"),
                    _ => continue,
                };
                let is_undone = |event: &Event| matches!(event, Event::Node { node: other, did, .. } if other == node && did == undone);
                let to =
                    story.events[index..].iter().find(|other| is_undone(&other.event)).map_or(end, |other| other.ms);
                items.push(Item { from: stamped.ms, to, label: label.into(), paint: REAL });
            }
            Event::Command { node: Some(place), took_ms, said, .. } if place == node && !said.is_empty() => {
                items.push(ended(stamped.ms, *took_ms, said, LOOK));
            }
            Event::Probe { from: place, text, report } if place == node => {
                items.push(ended(stamped.ms, report["took_ms"].as_f64().unwrap_or(0.0), text, LOOK));
            }
            _ => {}
        }
    }
    items
}

fn strips(story: &Story, node: &str, end: f64) -> Vec<Strip> {
    let faults = story.faults.iter().filter(|fault| fault.nodes.iter().any(|broken| broken == node));
    let views = story.members.iter().filter(|view| view.node == node).map(|view| {
        let name = view.from.map_or("itself".to_owned(), |place| format!("from {place}"));
        (name, story.spans(view).into_iter().map(|(from, to, state)| (from, to, look_of(state))).collect())
    });
    let flaps = faults.filter(|fault| !fault.cycles.is_empty()).map(|fault| {
        let mark = |(from, to): &(f64, f64)| (*from, to.min(fault.end).min(end), (STRIP, "#d9694f"));
        ("comes and goes".to_owned(), fault.cycles.iter().map(mark).collect())
    });
    flaps.chain(views).collect()
}

fn rectangle(x: f64, y: f64, width: f64, height: f64, fill: &str) -> Rectangle {
    let sides = [("x", x), ("y", y), ("width", width), ("height", height)];
    sides.into_iter().fold(Rectangle::new(), |node, (name, value)| node.set(name, round(value))).set("fill", fill)
}

fn line([x1, y1]: [f64; 2], [x2, y2]: [f64; 2], stroke: &str) -> Line {
    let ends = [("x1", x1), ("y1", y1), ("x2", x2), ("y2", y2)];
    ends.into_iter().fold(Line::new(), |line, (name, value)| line.set(name, round(value))).set("stroke", stroke)
}

/// From one mark of the axis to the next, in milliseconds: at most a dozen marks.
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

fn short(text: &str) -> String {
    if text.chars().count() <= LABEL {
        return text.to_owned();
    }
    text.chars().take(LABEL - 1).chain(['…']).collect()
}

/// Lines of at most so many letters, broken between words.
fn wrapped(text: &str, most: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= most => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::super::event::Stamped;
    use super::*;

    /// A record in which a step with this text has begun.
    fn drawn(text: &str) -> String {
        let start = Event::Start {
            format: String::new(),
            scenario: "a <b> & \"c\"".into(),
            about: String::new(),
            seed: 1,
            nodes: vec!["etcd1".into()],
            plan: Vec::new(),
        };
        let begin = Event::Begin { text: text.into(), late_ms: None };
        let at = |ms, event| Stamped { ms, wall: "2026-11-30T00:00:00.0Z".into(), step: Some("1".into()), event };
        svg(&Story::new(&[at(0.0, start), at(5.0, begin)]))
    }

    #[test]
    fn what_would_touch_goes_into_another_lane() {
        let mut page = Page { y: 0.0, end: 1000.0, body: Group::new() };
        let item = |from: f64, to: f64| Item { from, to, label: "ten words".into(), paint: FAULT };
        assert_eq!(page.items(&[item(0.0, 500.0), item(600.0, 1000.0)]), 1);
        assert_eq!(page.items(&[item(0.0, 500.0), item(400.0, 1000.0)]), 2);
        // Its text stands behind a short one, and before it at the right edge.
        assert_eq!(page.items(&[item(0.0, 10.0), item(30.0, 500.0)]), 2);
        assert_eq!(page.items(&[item(0.0, 930.0), item(990.0, 1000.0)]), 2);
        let many: Vec<_> = (0..50).map(|_| item(0.0, 1000.0)).collect();
        assert_eq!(page.items(&many), MOST_LANES);
    }

    #[test]
    fn a_picture_has_no_character_that_xml_forbids() {
        let text = super::super::plain(&drawn("\u{1b}[31m\0"));
        assert!(
            text.contains("\u{fffd}[31m\u{fffd}") && !text.chars().any(|c| c.is_control() && c != '\n'),
            "{text:?}"
        );
    }

    #[test]
    fn it_is_well_formed_whatever_the_texts_are() {
        let text = drawn("run: a && b > c");
        assert!(text.contains("a &lt;b&gt; &amp;"), "{text}");
        assert!(text.contains("a &amp;&amp; b &gt; c"), "{text}");
    }

    #[test]
    fn marks_of_the_axis_are_round_and_few() {
        for (end, expected) in [(900.0, 100.0), (2000.0, 200.0), (10_000.0, 1000.0), (60_000.0, 5000.0)] {
            assert!((tick(end) - expected).abs() < 1e-6, "{end}: {}", tick(end));
        }
    }
}
