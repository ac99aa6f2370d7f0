//! Reads the file of `--peers-from`.

use std::path::Path;

use crate::error::Usage;
use crate::fault::{PeerSpec, parse_peers};
use crate::linux::file::{read_stdin, read_text_up_to};

/// Enough for a million IPv4 addresses.
const MAX_BYTES: u64 = 16 << 20;

/// Appends the peers of a file, or of stdin for `-`.
///
/// # Errors
/// Also fails if there is no peer, because a fault without peers would affect its target instead.
pub(super) fn read_into(path: &Path, peers: &mut Vec<PeerSpec>) -> Result<(), Usage> {
    let is_stdin = path == Path::new("-");
    let text = if is_stdin { read_stdin(MAX_BYTES) } else { read_text_up_to(path, MAX_BYTES) };
    let text = text.map_err(|error| Usage(format!("{error:#}")))?;
    let name = if is_stdin { Path::new("stdin") } else { path }.display();
    let known = peers.len();
    for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
        let list = without_comment(line).trim();
        if !list.is_empty() {
            peers.extend(parse_peers(list).map_err(|reason| Usage(format!("{name}:{number}: {reason}")))?);
        }
    }
    if peers.len() == known {
        return Err(Usage(format!("--peers-from: {name} contains no peers")));
    }
    Ok(())
}

/// A `#` starts a comment only at the start of a word, because a URL can contain one.
fn without_comment(line: &str) -> &str {
    let starts_word = |at: &usize| *at == 0 || line[..*at].ends_with(char::is_whitespace);
    line.match_indices('#').map(|(at, _)| at).find(starts_word).map_or(line, |at| &line[..at])
}
