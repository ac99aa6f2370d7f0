//! Compares the "Key" tables of the two file formats with the parser, in both directions.
//!
//! The parser lists a table's keys when it rejects an unknown one. A template is a file with `KEYS` in place of that
//! table's contents. A scenario's `nodes` has the same parser as a nodes file.

use std::collections::BTreeSet;

use playdead::scenario;
use testkit::manual::code_blocks;

use super::page::{code_spans, pages, path, prose, read, rows};

const SCENARIO_PAGE: &str = "docs/scenarios.md";
const NODES_PAGE: &str = "docs/clusters.md";
const STEP: &str = "steps = [{ KEYS }]";
const CONDITION: &str = "steps = [{ wait = { KEYS } }]";
const NODE: &str = "steps = [{ sleep = '1s' }]\nnodes.a = { netns = 'a', client-port = 1, KEYS }";
/// Keys whose tables have their own template.
const CHECKED_SEPARATELY: [&str; 4] = ["steps", "wait", "expect", "nodes"];

/// The names that the parser offers instead of an unknown `field` or `variant`.
fn offered(template: &str, what: &str) -> Vec<String> {
    let error = scenario::parse(&template.replace("KEYS", "bogus = 1")).unwrap_err();
    let Some((_, names)) = error.split_once(&format!("unknown {what} `bogus`, expected")) else { return Vec::new() };
    code_spans(names).map(str::to_owned).collect()
}

/// The keys of a table, and those of its inner tables as `outer.inner`.
fn accepted_keys(template: &str) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for key in offered(template, "field") {
        if !CHECKED_SEPARATELY.contains(&key.as_str()) {
            for value in ["{ KEYS }", "[{ KEYS }]"] {
                let inner_keys = accepted_keys(&template.replace("KEYS", &format!("{key} = {value}")));
                keys.extend(inner_keys.iter().map(|inner| format!("{key}.{inner}")));
            }
        }
        keys.insert(key);
    }
    keys
}

/// The keys in the tables under the selected headings.
fn documented_keys(page: &str, is_selected: fn(&str) -> bool) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for row in rows(&path(page)) {
        if row.columns[0] == "Key" && is_selected(&row.heading) {
            keys.extend(code_spans(&row.cells[0]).map(str::to_owned));
        }
    }
    keys
}

/// The parser lists no keys for a value that is either a string or a table, so this tries the key.
fn tried_key(template: &str, key: &str, other_keys: &str) -> String {
    scenario::parse(&template.replace("KEYS", &format!("{other_keys} {key} = '/'"))).unwrap();
    key.to_owned()
}

#[track_caller]
fn assert_same(documented: &BTreeSet<String>, accepted: &BTreeSet<String>) {
    assert!(!accepted.is_empty());
    let rejected = documented - accepted;
    let undocumented = accepted - documented;
    assert!(documented == accepted, "not accepted: {rejected:?}, not documented: {undocumented:?}");
}

#[test]
fn scenario_page_has_the_keys_of_the_file_and_its_steps() {
    let mut accepted = &accepted_keys("KEYS") | &accepted_keys(STEP);
    accepted.insert(tried_key(STEP, "restart.ready.command", "restart.nodes = 'a',"));
    let documented = documented_keys(SCENARIO_PAGE, |heading| !heading.starts_with("Conditions"));
    assert_same(&documented, &accepted);
}

#[test]
fn scenario_page_has_the_keys_of_a_condition() {
    let documented = documented_keys(SCENARIO_PAGE, |heading| heading.starts_with("Conditions"));
    assert_same(&documented, &accepted_keys(CONDITION));
}

#[test]
fn nodes_page_has_the_keys_of_a_node() {
    let mut accepted = accepted_keys(NODE);
    for key in ["check.command", "check.http", "check.http.live", "check.http.quorum"] {
        accepted.insert(tried_key(NODE, key, ""));
    }
    accepted.insert(tried_key(NODE, "check.http.leader", "check.http.quorum = '/',"));
    assert_same(&documented_keys(NODES_PAGE, |_| true), &accepted);
}

#[test]
fn pages_name_every_value_of_a_choice() {
    let choices =
        [(NODES_PAGE, NODE, "check"), (SCENARIO_PAGE, STEP, "restart.ready"), (SCENARIO_PAGE, STEP, "restart.order")];
    for (page, template, key) in choices {
        let text = prose(&path(page));
        let values = offered(&template.replace("KEYS", &format!("{key} = {{ KEYS }}")), "variant");
        assert!(!values.is_empty(), "{key}");
        for value in values {
            let spellings = [format!("`{value}`"), format!("\"{value}\""), format!("`{key}.{value}`")];
            assert!(spellings.iter().any(|spelling| text.contains(spelling)), "{page} lacks {key} = {value}");
        }
    }
}

#[test]
fn every_toml_example_is_valid() {
    for page in pages("docs") {
        for example in code_blocks(&read(&page), "toml") {
            let missing_steps = if example.contains("steps") { "" } else { "steps = [{ sleep = '1s' }]\n" };
            let text = format!("{missing_steps}{example}");
            let plan = scenario::parse(&text).and_then(|parsed| scenario::plan(&parsed, &text, 1));
            assert_eq!(plan.err(), None, "{}:\n{example}", page.display());
        }
    }
}
