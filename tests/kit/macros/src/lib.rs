//! Declares one Rust test for each `test_NAME() {` line of a shell file, so that nextest lists and isolates each.
//!
//! nextest selects tests only by name, so a test that is not quick is declared as `NAME::slow_tier` or
//! `NAME::extra_tier`.

use std::fs;
use std::path::{Path, PathBuf};

use proc_macro::{Span, TokenStream, TokenTree};

const DEFAULT_RUNNER: &str = "testkit::shell::Script::run";
/// Starts the line directly above a shell test that is not quick.
const TIER_MARKER: &str = "# tier: ";
const MARKED_TIERS: [&str; 2] = ["slow", "extra"];

/// Like `#[test]`, for a test of the slow tier.
#[proc_macro_attribute]
pub fn slow_test(_arguments: TokenStream, function: TokenStream) -> TokenStream {
    add_to_tier("slow", function)
}

/// Like `#[test]`, for a test that only `scripts/test --all` runs.
#[proc_macro_attribute]
pub fn extra_test(_arguments: TokenStream, function: TokenStream) -> TokenStream {
    add_to_tier("extra", function)
}

fn add_to_tier(tier: &str, mut function: TokenStream) -> TokenStream {
    let tokens: Vec<String> = function.clone().into_iter().map(|token| token.to_string()).collect();
    let keyword = tokens.iter().position(|token| token == "fn").expect("the attribute is on a function");
    for attribute in &tokens[..keyword] {
        let is_for_tests = attribute.starts_with("[ignore") || attribute.starts_with("[should_panic");
        assert!(!is_for_tests, "#{attribute} has no effect in the {tier} tier");
    }

    let test: TokenStream = declare_in_tier(tier, &tokens[keyword + 1]).parse().unwrap();
    function.extend(test);
    function
}

fn declare_in_tier(tier: &str, function: &str) -> String {
    format!("mod {function} {{ #[test] fn {tier}_tier() {{ super::{function}(); }} }}")
}

/// In `NAME.rs`, declares the tests of `NAME.sh`. The optional argument is a function that runs a `&Script`.
#[proc_macro]
pub fn shell_tests(runner: TokenStream) -> TokenStream {
    let runner = if runner.is_empty() { DEFAULT_RUNNER.to_owned() } else { runner.to_string() };
    declare_tests(&calling_file().with_extension("sh"), &runner).parse().unwrap()
}

/// For each `NAME` in the list, declares a module with the tests of `NAME.sh` in the caller's directory.
#[proc_macro]
pub fn shell_modules(names: TokenStream) -> TokenStream {
    let mut modules = Vec::new();
    for token in names {
        let TokenTree::Ident(name) = token else { continue };
        let tests = declare_tests(&calling_file().with_file_name(format!("{name}.sh")), DEFAULT_RUNNER);
        modules.push(format!("mod {name} {{ {tests} }}"));
    }
    modules.concat().parse().unwrap()
}

/// Relative to the repository, where Cargo runs the compiler.
fn calling_file() -> PathBuf {
    Span::call_site().local_file().expect("the macro is called from a file")
}

fn declare_tests(file: &Path, runner: &str) -> String {
    let path = file.to_str().unwrap();
    let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("cannot read {path}: {error}"));

    let mut items = Vec::new();
    let mut tier = None;
    for line in text.lines() {
        assert!(!line.starts_with("function test_"), "{path}: write a test as `test_NAME() {{`: {line}");
        if let Some(name) = test_name(line) {
            let function = format!("test_{name}");
            let definition =
                format!("fn {name}() {{ {runner}(&testkit::shell::Script::new({path:?}, {function:?})); }}");
            let declaration = match tier {
                Some(tier) => declare_in_tier(tier, name),
                None => "#[test]".to_owned(),
            };
            items.push(format!("{declaration} {definition}"));
        } else {
            assert!(tier.is_none(), "{path}: `{TIER_MARKER}...` must be directly above a test");
        }
        tier = line.strip_prefix(TIER_MARKER);
        assert!(tier.is_none_or(|tier| MARKED_TIERS.contains(&tier)), "{path}: unknown tier: {line}");
    }
    assert!(!items.is_empty(), "{path} has no `test_NAME() {{` line");

    // Makes Cargo list the tests again when the file changes.
    let file_name = file.file_name().unwrap().to_str().unwrap();
    items.push(format!("const _: &[u8] = include_bytes!({file_name:?});"));
    items.concat()
}

fn test_name(line: &str) -> Option<&str> {
    let (name, _) = line.strip_prefix("test_")?.split_once("()")?;
    Some(name.trim())
}
