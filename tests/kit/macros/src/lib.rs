//! Declares one Rust test for each `test_NAME() {` line of a shell file, so that nextest lists and isolates each.
//!
//! nextest selects tests only by name, so a test of the slow tier is declared as `NAME::slow_tier`.

use std::fs;
use std::path::{Path, PathBuf};

use proc_macro::{Span, TokenStream, TokenTree};

const DEFAULT_RUNNER: &str = "testkit::shell::Script::run";
/// The line directly above a shell test of the slow tier.
const SLOW_MARKER: &str = "# tier: slow";

/// Like `#[test]`, for a test of the slow tier.
#[proc_macro_attribute]
pub fn slow_test(_arguments: TokenStream, mut function: TokenStream) -> TokenStream {
    let tokens: Vec<String> = function.clone().into_iter().map(|token| token.to_string()).collect();
    let keyword = tokens.iter().position(|token| token == "fn").expect("the attribute is on a function");
    for attribute in &tokens[..keyword] {
        let is_for_tests = attribute.starts_with("[ignore") || attribute.starts_with("[should_panic");
        assert!(!is_for_tests, "#{attribute} has no effect on a slow test");
    }

    let test: TokenStream = declare_slow_test(&tokens[keyword + 1]).parse().unwrap();
    function.extend(test);
    function
}

fn declare_slow_test(function: &str) -> String {
    format!("mod {function} {{ #[test] fn slow_tier() {{ super::{function}(); }} }}")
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
    let mut is_slow = false;
    for line in text.lines() {
        assert!(!line.starts_with("function test_"), "{path}: write a test as `test_NAME() {{`: {line}");
        if let Some(name) = test_name(line) {
            let function = format!("test_{name}");
            let definition =
                format!("fn {name}() {{ {runner}(&testkit::shell::Script::new({path:?}, {function:?})); }}");
            let declaration = if is_slow { declare_slow_test(name) } else { "#[test]".to_owned() };
            items.push(format!("{declaration} {definition}"));
        } else {
            assert!(!is_slow, "{path}: `{SLOW_MARKER}` must be directly above a test");
        }
        is_slow = line == SLOW_MARKER;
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
