//! Finds the hosts of a URL, and the end of a URL within a comma-separated list.
//!
//! Connection strings are not RFC 3986 URLs: they list several hosts, nest schemes (`jdbc:postgresql://`) and leave
//! characters in passwords unescaped. No error in this module quotes its input.

use super::parameters::{endpoint, has_at_sign_before_parameters, is_ip, tail_length};
use super::scheme::is_http;
use super::{go_dsn, libpq};

const AMBIGUOUS_CREDENTIALS: &str = "cannot tell the URL's credentials from its host; percent-encode special \
                                     characters (%2F for '/', %40 for '@', %2C for ',') or omit the credentials";

const AMBIGUOUS_SEPARATOR: &str = "a space or ';' in the URL may start another peer; separate peers with commas";

/// A URL without its credentials.
pub(super) struct Url<'a> {
    /// In lower case, without a prefix such as `jdbc:`.
    pub(super) scheme: String,
    /// One or more `HOST[:PORT]`, separated by commas.
    pub(super) hosts: &'a str,
    /// The path, query and fragment. The query may contain a password.
    pub(super) tail: &'a str,
    /// The rest of the list: empty, or starting with a comma.
    pub(super) rest: &'a str,
}

impl<'a> Url<'a> {
    /// Parses the first entry of a list. Returns `None` if that entry is not a URL.
    pub(super) fn parse_first(list: &'a str) -> Result<Option<Self>, String> {
        let Some((scheme, list)) = split_scheme(without_member_name(list)) else { return Ok(None) };
        let scheme = scheme.to_ascii_lowercase();
        let mut commas = list.match_indices(',').map(|(index, _)| index);
        let body = &list[..commas.find(|index| starts_entry(&list[index + 1..])).unwrap_or(list.len())];

        let host_start = authority(body).rfind('@').map_or(0, |index| index + 1);
        let (credentials, body) = body.split_at(host_start);
        let (hosts, tail) = body.split_at(body.find(['/', '?', '#', ';']).unwrap_or(body.len()));
        // `http://a,10.0.0.0/24` and `etcd://a:2379,b` are a URL followed by other peers.
        let has_one_host = is_http(&scheme) || (scheme == "etcd" && !tail.trim_start_matches('/').starts_with('?'));
        let (hosts, tail) = match hosts.split_once(',') {
            Some((first, _)) if has_one_host => (first, ""),
            _ => (hosts, &tail[..tail_length(&scheme, tail)?]),
        };

        // An `@` in a path is common only in HTTP. Elsewhere it ends a password that contains a slash.
        let allows_at_sign = is_http(&scheme) && credentials.is_empty();
        if lists_hosts(credentials) || (!allows_at_sign && has_at_sign_before_parameters(tail)) {
            return Err(AMBIGUOUS_CREDENTIALS.into());
        }
        if may_hide_peer(tail) {
            return Err(AMBIGUOUS_SEPARATOR.into());
        }
        let ends_in_address = hosts.rsplit_once(',').is_some_and(|(_, last)| is_ip(last.trim()));
        if ends_in_address && tail.strip_prefix('/').is_some_and(|bits| bits.parse::<u8>().is_ok()) {
            return Err("cannot tell a prefix from the URL's last host; put the prefix first".into());
        }
        Ok(Some(Self { scheme, hosts, tail, rest: &list[host_start + hosts.len() + tail.len()..] }))
    }

    /// Like [`go_dsn::split_first`], but returns the equivalent URL.
    pub(super) fn of_first_dsn(list: &'a str, may_be_in_password: bool) -> Result<Option<Self>, String> {
        let parts = go_dsn::split_first(list, may_be_in_password)?;
        Ok(parts.map(|[hosts, tail, rest]| Self { scheme: go_dsn::SCHEME.into(), hosts, tail, rest }))
    }
}

/// Removes the `NAME=` of an entry in etcd's `--initial-cluster`.
fn without_member_name(entry: &str) -> &str {
    entry
        .trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "-_.".contains(c))
        .strip_prefix('=')
        .unwrap_or(entry)
}

/// Returns the scheme and the text after `://`.
fn split_scheme(text: &str) -> Option<(&str, &str)> {
    let length = text.find(|c: char| !c.is_ascii_alphanumeric() && !"+-_.:".contains(c))?;
    let schemes = text[..length].strip_suffix(':')?;
    let rest = text[length..].strip_prefix("//")?;
    let scheme = match schemes.split_once(':') {
        None => schemes,
        // The scheme may be followed by a mode, as in `jdbc:mysql:replication://`.
        Some((api, nested)) if ["jdbc", "r2dbc"].contains(&&*api.to_ascii_lowercase()) => nested.split(':').next()?,
        Some(_) => return None,
    };
    if !scheme.starts_with(|c: char| c.is_ascii_alphabetic()) {
        return None;
    }
    Some((scheme, rest))
}

/// Whether the text after a comma starts a new entry even if an `@` follows. Unit names can contain `@`.
fn starts_entry(text: &str) -> bool {
    let entry = text.trim_start();
    let is_spaced = entry.len() < text.len();
    entry.starts_with("unit:")
        || split_scheme(without_member_name(entry)).is_some()
        || (is_spaced && (libpq::is_connection_string(entry) || go_dsn::is_dsn(entry)))
}

/// The credentials and hosts. SQL Server's `;KEY=VALUE` properties end them, but another `;` is part of a password.
fn authority(body: &str) -> &str {
    let authority = &body[..body.find(['/', '?', '#']).unwrap_or(body.len())];
    let is_property =
        |text: &str| text.trim_start_matches(|c: char| c.is_ascii_alphabetic() || c == ' ').starts_with('=');
    let properties = authority.match_indices(';').find(|(index, _)| is_property(&authority[index + 1..]));
    properties.map_or(authority, |(index, _)| &authority[..index])
}

/// Whether whitespace or a `;` in the path or parameters is followed by something that could be a peer. Only settings
/// may follow, as in `?options=-c search_path=app` and `;User Id=sa`.
fn may_hide_peer(tail: &str) -> bool {
    let mut properties = tail.split(';');
    let path_and_query = properties.next().unwrap_or_default();
    if words_may_hide_peer(path_and_query) {
        return true;
    }
    properties.any(|property| match split_setting(property) {
        Some((_, value)) => split_scheme(value).is_some() || words_may_hide_peer(value),
        None => !property.trim().is_empty(),
    })
}

/// Examines the words after the first. No peer starts with `-`.
fn words_may_hide_peer(text: &str) -> bool {
    let mut words = text.split(char::is_whitespace).skip(1);
    words.any(|word| match split_setting(word) {
        Some((key, value)) => ["host", "hostaddr"].contains(&key) || split_scheme(value).is_some(),
        None => !word.is_empty() && !word.starts_with('-'),
    })
}

/// Splits `KEY=VALUE`. A key may contain spaces.
fn split_setting(text: &str) -> Option<(&str, &str)> {
    let (key, value) = text.split_once('=')?;
    let is_key = key.chars().all(|c| c.is_ascii_alphanumeric() || "-_. ".contains(c));
    is_key.then_some((key, value))
}

/// Detects `a,user@b` and `user:password@a:1,user:password@b:2`, where the last `@` would hide the first host. The
/// same goes for whitespace in place of the comma.
fn lists_hosts(credentials: &str) -> bool {
    let is_address = |text: &str| endpoint(text).is_some() || is_ip(text);
    let is_separator = |c: char| c == ',' || c.is_whitespace();
    let Some((before, after)) = credentials.rsplit_once(is_separator) else { return false };
    let first = before.split(is_separator).next().unwrap_or_default();
    let has_address = before.split(|c| is_separator(c) || c == '@').any(is_address);
    !first.contains(':') || is_address(first) || (after.contains(':') && has_address)
}
