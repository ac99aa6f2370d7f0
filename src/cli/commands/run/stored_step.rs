//! Converts the spellings that stored scenario files may have, but that the command line does not accept.

use std::sync::Once;

use crate::cli::out;
use crate::fault::verb;

/// Steps are parsed several times.
static KEEP_NOTE: Once = Once::new();

/// Returns the arguments of a step with its kind first, or directly after `flap`.
pub(super) fn convert(mut arguments: Vec<String>) -> Vec<String> {
    let is_kind = |word: &String| verb::ALL.contains(&word.as_str()) || word == "deadhost" || word == "partition";
    let start = usize::from(arguments[0] == "flap");
    let starts_with_option = arguments.get(start).is_some_and(|word| word.starts_with('-'));
    // A fault may have the name of a kind.
    let kind = (1..arguments.len()).find(|index| is_kind(&arguments[*index]) && arguments[index - 1] != "--name");
    if starts_with_option && let Some(kind) = kind {
        arguments[start..=kind].rotate_right(1);
    }

    for index in 0..arguments.len() {
        let follows_option = index > 0 && arguments[index - 1] == "--open-connections";
        let word = &mut arguments[index];
        if index == start && word == "deadhost" {
            *word = "dead-host".into();
        } else if (follows_option && word == "keep") || word == "--open-connections=keep" {
            *word = word.replace("keep", "reset");
            KEEP_NOTE
                .call_once(|| out::note("--open-connections keep acts as reset, which also closes idle connections"));
        }
    }
    arguments
}
