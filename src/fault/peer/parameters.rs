//! The path and parameters of a URL, which may name more servers, and in which a comma may start another peer.
//!
//! A server that is overlooked lets a test pass. Servers are therefore recognized by their form, in any parameter.

use std::net::IpAddr;

use super::plain::parse_plain;
use super::scheme::is_http;
use super::{Host, PeerSpec};

const AMBIGUOUS_COMMA: &str = "cannot tell whether a comma in the URL's parameters starts another peer; separate \
                               peers with a comma and a space";

/// Endings of the parameters whose value may look like `HOST:PORT`, but is a secret, a label or a time zone.
const OPAQUE_PARAMETERS: &str = "password passwd _pass pwd passphrase secret token key auth credentials user username \
                                 signature readpreferencetags authmechanismproperties timezone application_name \
                                 applicationname appname client_name clientname";
/// Parameters that select a server, whatever their value looks like.
const ADDRESS_PARAMETERS: &str = "host hosts hostaddr addr port portnumber servername failoverpartner alt_hosts backup \
                                  clientreroutealternateservername";

/// The servers that the parameters name as `HOST:PORT`. Fails if there may be others.
pub(super) fn servers(scheme: &str, tail: &str) -> Result<Vec<PeerSpec>, String> {
    let mut servers = Vec::new();
    for (name, value) in form_urlencoded::parse(tail.replace(['?', '#', ';'], "&").as_bytes()) {
        if !value.is_empty() && is_opaque(&name) {
            continue;
        }
        let mut parts = name.split(['[', ':']).map(str::trim);
        let is_known = parts.any(|part| ADDRESS_PARAMETERS.split(' ').any(|known| known.eq_ignore_ascii_case(part)));
        let names_server = is_known
            || words(&name).any(|word| endpoint(word).is_some())
            || words(&value).any(|word| is_ip(word) || endpoint(word).is_some())
            || [scheme, "tcp"].iter().any(|scheme| value.contains(&format!("{scheme}://")));
        if !names_server {
            continue;
        }
        for item in value.trim().split([',', ';', '|', ' ']) {
            let endpoints: Vec<_> = words(item).filter_map(endpoint).collect();
            // In an unknown parameter, `WORD:DIGITS` may be a password, which must not be shown or resolved.
            let has_name = endpoints.iter().any(|peer| matches!(peer.host, Host::Name(_)));
            if endpoints.is_empty() || (has_name && !is_known) {
                return Err("the URL may name another server in its path or in a parameter".into());
            }
            servers.extend(endpoints);
        }
    }
    Ok(servers)
}

fn is_opaque(parameter: &str) -> bool {
    let parameter = parameter.trim().to_ascii_lowercase();
    OPAQUE_PARAMETERS.split(' ').any(|ending| parameter.ends_with(ending))
}

/// The parts of a value that could be a host with its port, without any credentials.
fn words(value: &str) -> impl Iterator<Item = &str> {
    let parts = value.split(|c: char| c.is_whitespace() || ",;/?&=(){}|\"'".contains(c));
    let hosts = parts.filter_map(|part| part.rsplit('@').next());
    // Brackets enclose either an IPv6 address or a list.
    hosts.map(|host| if host.contains("]:") { host } else { host.trim_matches(['[', ']']) })
}

pub(super) fn is_ip(word: &str) -> bool {
    word.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

pub(super) fn endpoint(word: &str) -> Option<PeerSpec> {
    parse_plain(word).ok().filter(|peer| peer.ports.is_some() && peer.host != Host::Itself)
}

/// The length of the path and parameters at the start of `text`. A comma ends them, unless it directly follows a
/// parameter: there it must clearly belong to the value. In an HTTP URL, it always ends them.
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
    Some(text.rsplit_once(['?', '#', ';', '&'])?.1.split_once('=')?.0)
}

/// Whether the parameter takes a list, and `item` is one of its items rather than a peer that would be lost.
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
        _ => !is_opaque(parameter) && endpoint(item).is_some(),
    }
}

pub(super) fn has_at_sign_before_parameters(tail: &str) -> bool {
    let Some((before, _)) = tail.split_once('@') else { return false };
    !before.split_once(['?', ';']).is_some_and(|(_, query)| query.contains('='))
}
