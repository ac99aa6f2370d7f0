//! The path and parameters of a URL, in which a comma may or may not start another peer.

use super::scheme::is_http;

const AMBIGUOUS_COMMA: &str = "cannot tell whether a comma in the URL's parameters starts another peer; write %2C in a \
                               value, or put a space after a comma between peers";

/// The `KEY=VALUE` pairs after the hosts of a URL.
pub(super) fn parameters(tail: &str) -> impl Iterator<Item = &str> {
    tail.split(['?', '#', ';', '&']).skip(1)
}

/// The length of the path and parameters at the start of `text`. A comma ends them, unless it directly follows a
/// parameter: there it must clearly belong to the value. In an HTTP URL, release cef9f62 took it as a separator.
pub(super) fn tail_length(scheme: &str, text: &str) -> Result<usize, String> {
    let mut pieces = text.split(',');
    let first = pieces.next().unwrap_or_default();
    let Some(mut name) = last_name(first).filter(|_| !is_http(scheme)) else { return Ok(first.len()) };
    let mut length = first.len();
    let mut is_certain = true;
    for piece in pieces.take_while(|piece| !piece.starts_with(char::is_whitespace)) {
        let (item, more) = piece.split_at(piece.find(['&', ';']).unwrap_or(piece.len()));
        if item.contains(|c: char| c.is_whitespace() || "/?@(".contains(c)) {
            return Err(AMBIGUOUS_COMMA.into());
        }
        // Only a URL has further parameters, so all commas before them are in its values.
        is_certain = last_name(more).is_some() || (is_certain && is_list_item(name, item));
        name = last_name(more).unwrap_or(name);
        length += ",".len() + piece.len();
    }
    if is_certain { Ok(length) } else { Err(AMBIGUOUS_COMMA.into()) }
}

/// The name of the parameter in whose value the text ends.
fn last_name(text: &str) -> Option<&str> {
    Some(parameters(text).last()?.split_once('=')?.0)
}

/// Whether the parameter takes a list, and `item` is one of its items rather than a possible peer.
fn is_list_item(parameter: &str, item: &str) -> bool {
    match &*parameter.to_ascii_lowercase() {
        "compressors" | "compressionalgorithms" => ["snappy", "zlib", "zstd", "noop", "uncompressed"].contains(&item),
        "charset" => ["utf8", "utf8mb3", "utf8mb4", "latin1", "ascii"].contains(&item),
        "tlsversions" | "enabledtlsprotocols" | "enabledsslprotocolsuites" => {
            ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"].contains(&item)
        }
        "currentschema" | "search_path" => item == "public",
        // `KEY:VALUE`, where the value is not a port or the rest of an IPv6 address.
        "readpreferencetags" | "authmechanismproperties" => item.split_once(':').is_some_and(|(key, value)| {
            key != "unit" && value.starts_with(|c: char| c.is_ascii_alphabetic()) && !value.contains(':')
        }),
        _ => false,
    }
}

pub(super) fn has_at_sign_before_parameters(tail: &str) -> bool {
    let Some((before, _)) = tail.split_once('@') else { return false };
    !before.split_once(['?', ';']).is_some_and(|(_, query)| query.contains('='))
}
