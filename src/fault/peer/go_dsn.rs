//! Splits a DSN of Go's `mysql` driver, `[USER[:PASSWORD]@]tcp(HOST[:PORT])/DATABASE[?PARAMETERS]`.
//!
//! No error in this module quotes its input.

use super::parameters::{has_at_sign_before_parameters, tail_length};

pub(super) const SCHEME: &str = "mysql";
const TCP_NETWORKS: [&str; 3] = ["tcp(", "tcp4(", "tcp6("];
const UNIX_NETWORK: &str = "unix(";

/// The driver has no escapes in passwords, so a delimiter there looks the same as one between peers.
const AMBIGUOUS_START: &str = "cannot tell where the DSN's credentials start; omit them, or separate peers with a \
                               comma and a space";

/// Whether the first entry of a list is a DSN.
pub(super) fn is_dsn(list: &str) -> bool {
    network_start(list).is_some()
}

/// Returns the address, the database with its parameters, and the rest of the list, or `None` if the first entry is not
/// a DSN. `may_be_in_password` is set if the text before `list` could be `USER:PASSWORD,`.
pub(super) fn split_first(list: &str, may_be_in_password: bool) -> Result<Option<[&str; 3]>, String> {
    let Some(start) = network_start(list) else { return Ok(None) };
    let (credentials, body) = list.split_at(start);
    if credentials.contains(is_wrong_separator) || (may_be_in_password && !credentials.is_empty()) {
        return Err(AMBIGUOUS_START.into());
    }
    if body.starts_with(UNIX_NETWORK) {
        return Err("the DSN names a Unix socket".into());
    }
    let (hosts, after) = split_address(body)
        .filter(|(hosts, after)| !hosts.is_empty() && (after.is_empty() || after.starts_with(['/', ','])))
        .ok_or("invalid DSN; expected tcp(HOST:PORT)/DATABASE after the credentials")?;
    let (tail, rest) = after.split_at(tail_length(SCHEME, after)?);
    if tail.trim_end().contains(is_wrong_separator) || has_at_sign_before_parameters(tail) {
        return Err("a DSN is followed by another peer; separate peers with commas".into());
    }
    Ok(Some([hosts, tail, rest]))
}

/// Splits `tcp(ADDRESS)REST`.
pub(super) fn split_address(text: &str) -> Option<(&str, &str)> {
    TCP_NETWORKS.iter().find_map(|network| text.strip_prefix(network))?.split_once(')')
}

/// The position of `tcp(` or another network in the first entry.
fn network_start(list: &str) -> Option<usize> {
    let entry = list.split(',').next()?;
    let is_network = |text: &str| TCP_NETWORKS.iter().chain([&UNIX_NETWORK]).any(|network| text.starts_with(network));
    // As in the driver, the credentials end at the last possible `@`.
    entry.rmatch_indices('@').map(|(index, _)| index + 1).chain([0]).find(|start| is_network(&entry[*start..]))
}

fn is_wrong_separator(c: char) -> bool {
    c.is_whitespace() || c == ';'
}
