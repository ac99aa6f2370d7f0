//! Checks that the options in the manual's commands and text exist.

use std::collections::BTreeSet;

use testkit::manual::code_blocks;

use super::page::{code_spans, pages, path, prose, read};
use crate::help::{accepted_options, stdout, subcommands};

/// Options of other programs that the text names without their command.
const FOREIGN_OPTIONS: [&str; 8] =
    ["--NAME", "--cap-add", "--device", "--endpoints", "--preserve-env", "--provider", "--rm", "--unsafe-no-fsync"];

/// The long options before the end of playdead's own arguments.
fn options_in(arguments: &str) -> Vec<&str> {
    let own = arguments.split_whitespace().take_while(|word| !["--", "|", "&&", "#"].contains(word));
    let options = own.filter(|word| word.starts_with("--"));
    options.map(|word| word.split(['=', '\'', '"', ';', ')', ',']).next().unwrap()).collect()
}

/// The longest subcommand with which the arguments begin. `flap KIND` has the options of `KIND`.
fn subcommand_of<'a>(arguments: &str, subcommands: &'a [String]) -> Option<&'a String> {
    let arguments = arguments.trim_start_matches("flap ");
    subcommands.iter().filter(|name| arguments.starts_with(&format!("{name} "))).max_by_key(|name| name.len())
}

#[test]
fn commands_use_only_options_of_their_subcommand() {
    let completions = stdout("generate completions elvish");
    let subcommands = subcommands();
    let mut checked = 0;
    for page in [pages("docs"), pages("examples"), vec![path("README.md")]].concat() {
        let examples = code_blocks(&read(&page), "").collect::<String>().replace("\\\n", " ");
        let text = prose(&page);
        for line in examples.lines().chain(code_spans(&text)) {
            for arguments in line.split("playdead ").skip(1) {
                let Some(subcommand) = subcommand_of(arguments, &subcommands) else { continue };
                let accepted = accepted_options(&completions, subcommand);
                for option in options_in(arguments) {
                    assert!(accepted.contains(option), "{}: {subcommand} has no {option}", page.display());
                    checked += 1;
                }
            }
        }
    }
    assert!(checked > 0);
}

/// The pages in docs/evidence describe the options of scripts and servers.
#[test]
fn text_names_only_existing_options() {
    let completions = stdout("generate completions elvish");
    let mut known = BTreeSet::from(FOREIGN_OPTIONS);
    known.extend(completions.lines().filter_map(|line| line.trim().strip_prefix("cand ")?.split(' ').next()));

    let mut unknown = Vec::new();
    for page in [pages("docs"), vec![path("README.md")]].concat() {
        if page.starts_with(path("docs/evidence")) {
            continue;
        }
        let text = prose(&page);
        for option in code_spans(&text).filter(|span| span.starts_with("--")).flat_map(options_in) {
            if !known.contains(option) {
                unknown.push(format!("{}: {option}", page.display()));
            }
        }
    }
    assert!(unknown.is_empty(), "{unknown:#?}");
}
