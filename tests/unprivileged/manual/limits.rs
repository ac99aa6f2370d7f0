//! Compares every size in docs/verdicts.md with the constant that sets it.
//!
//! The constants are private, so the test reads them from the source. Numbers are in bytes, milliseconds or bit/s.

use regex::Regex;

use super::page::{path, read, rows};

const DAY: u64 = 86_400_000;

/// The words that identify a row, and the constants behind its numbers, in order. Where a constant has another unit
/// than the page, an operation follows its name.
const ROWS: &[(&str, &[&str])] = &[
    ("nodes file or scenario file", &["linux/file.rs MAX_BYTES"]),
    ("--peers-from", &["cli/args/peers_file.rs MAX_BYTES"]),
    ("fault's name", &["fault/spec.rs MAX_NAME_BYTES"]),
    ("A duration", &["fault/time.rs MIN_DURATION", "fault/time.rs MAX_DURATION"]),
    ("--jitter", &["fault/flap.rs MAX_JITTER"]),
    ("--backlog", &["cli/args/fault.rs MAX_BACKLOG"]),
    ("--delay", &["fault/kind/shape.rs MAX_DELAY"]),
    ("--rate", &["fault/kind/shape.rs RATES"]),
    ("`slow` in one namespace", &["fault/netns/delay_line.rs MAX_NUMBER + 1", "fault/netns/delay_line.rs MAX_LINKS"]),
    ("A lab", &["lab/layout.rs MOST_MEMBERS", "lab/layout.rs LONGEST_NAME"]),
    ("after expanding", &["scenario/file/expand.rs MAX_STEPS", "scenario/file/expand.rs MAX_PLAN_BYTES"]),
    ("value from `pick`", &["scenario/steps/pick.rs MAX_VALUE_BYTES"]),
    ("A storm", &["scenario/storm/mod.rs MAX_FAULTS"]),
    ("request line", &["session_server/line.rs MAX_LINE_MIB << 20"]),
    ("without its `id`", &["session_server/line.rs MAX_ENTRIES", "session_server/line.rs MAX_OBJECTS"]),
    ("`rebooted` tracks", &["nft/compile/mod.rs FILLED_SIZE", "nft/compile/mod.rs FRESH_LIFE"]),
    ("scope tracks", &["nft/compile/scope/flows.rs MAX_ELEMENTS / 2", "nft/compile/scope/flows.rs IDLE_TIMEOUT"]),
    ("queue of a `slow`", &["inject/slow/queue.rs MAX_BYTES"]),
    ("`probe` verifies", &["ops/verify/mod.rs MAX_ADDRESSES", "ops/verify/published.rs MAX_ENDPOINTS"]),
    ("HTTP health", &["cluster/check/http_client.rs MAX_REDIRECTS", "cluster/check/http_client.rs MAX_BODY_BYTES"]),
    ("junit.xml", &["record/excerpts.rs MAX_EXCERPT_BYTES", "record/excerpts.rs MAX_TOTAL_BYTES"]),
    ("work/", &["recorded_run/work_files.rs MAX_FILES", "recorded_run/work_files.rs MAX_BYTES"]),
    ("drill's client", &["drill/service/output.rs MAX_LINE_BYTES", "drill/service/transcript.rs MAX_TRANSCRIPT_BYTES"]),
];

/// The value of a constant in [`ROWS`], or both ends if it is a range.
/// The format is `FILE NAME [OPERATOR NUMBER]`, with `FILE` relative to `src`.
fn values_of(constant: &str) -> Vec<u64> {
    let mut words = constant.splitn(3, ' ');
    let source = read(&path("src").join(words.next().unwrap()));
    let name = words.next().unwrap();
    let operation = words.next().unwrap_or_default();

    let (_, rest) = source.split_once(&format!("const {name}: ")).unwrap_or_else(|| panic!("{constant} is missing"));
    let (_, value) = rest.split(';').next().unwrap().split_once(" = ").unwrap();
    let value = value.replace("Duration::from_hours(", "3600 * Duration::from_secs(");
    let value = value.replace("Duration::from_secs(", "1000 * ").replace("Duration::from_millis(", "").replace(')', "");
    value.split("..=").map(|end| evaluate(&format!("{end} {operation}"))).collect()
}

/// Applies the operators from left to right.
fn evaluate(expression: &str) -> u64 {
    let words: Vec<_> = expression.split_whitespace().collect();
    let mut value = integer(words[0]);
    for step in words[1..].chunks(2) {
        let operand = integer(step[1]);
        match step[0] {
            "+" => value += operand,
            "*" => value *= operand,
            "/" => value /= operand,
            "<<" => value <<= operand,
            operator => panic!("unknown operator {operator} in {expression}"),
        }
    }
    value
}

fn integer(text: &str) -> u64 {
    let digits = text.replace(['_', ','], "");
    let parsed = digits.strip_prefix("0x").map_or_else(|| digits.parse(), |hex| u64::from_str_radix(hex, 16));
    parsed.unwrap_or_else(|_| panic!("{text} is not a number"))
}

fn factor(unit: &str) -> u64 {
    match unit {
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        "s" | "kbit" => 1000,
        "Gbit" => 1_000_000_000,
        "minutes" => 60_000,
        "hour" => DAY / 24,
        "day" => DAY,
        "year" => 366 * DAY,
        _ => 1,
    }
}

#[test]
fn sizes_are_those_of_the_code() {
    let quantity = Regex::new("([0-9][0-9,]*) ?([A-Za-z]*)").unwrap();
    let mut unchecked = rows(&path("docs/verdicts.md"));
    unchecked.retain(|row| row.columns[1] == "Limit");

    for (words, constants) in ROWS {
        let index = unchecked.iter().position(|row| row.cells[0].contains(words));
        let row = unchecked.remove(index.unwrap_or_else(|| panic!("no row has the words {words:?}")));
        let quantities = quantity.captures_iter(&row.cells[1]);
        let documented: Vec<_> = quantities.map(|found| integer(&found[1]) * factor(&found[2])).collect();

        let mut actual: Vec<_> = constants.iter().flat_map(|constant| values_of(constant)).collect();
        // The page gives equal values once.
        actual.dedup();
        assert_eq!(documented, actual, "{:?}", row.cells);
    }

    let unchecked: Vec<_> = unchecked.iter().map(|row| &row.cells[0]).collect();
    assert!(unchecked.is_empty(), "add these to ROWS: {unchecked:#?}");
}
