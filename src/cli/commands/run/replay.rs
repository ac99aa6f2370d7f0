//! The command that repeats a storm.

use std::ffi::OsString;

use crate::linux::rights::is_started_for_other_user;
use crate::mask::mask;
use crate::session::sudo::command_line;
use crate::shell;

/// This process's command line with the seed. It saves no record, because `--out` needs an empty directory.
pub(super) fn command(seed: u64, is_strict: bool) -> String {
    let mut words: Vec<OsString> = Vec::new();
    if is_started_for_other_user() {
        words.push("sudo".into());
    }

    let mut given = std::env::args_os().peekable();
    while let Some(word) = given.next_if(|word| word != "--") {
        match word.to_string_lossy().split_once('=') {
            Some(("--out" | "--seed", _)) => {}
            None if word == "--pcap" => {}
            None if word == "--out" || word == "--seed" => drop(given.next()),
            _ => words.push(word),
        }
    }
    // The variable is not part of the command line.
    if is_strict && !words.contains(&"--strict".into()) {
        words.push("--strict".into());
    }
    words.extend(["--seed".into(), seed.to_string().into()].into_iter().chain(given));
    // An option and its secret may be separate words.
    mask(&command_line(&words, shell::quote_script))
}
