//! Finds the servers of a libpq connection string such as `host=a,b port=5432 password='x y'`.
//!
//! No error in this module quotes its input.

use std::collections::HashMap;

/// The keywords that select the servers. Each takes a comma-separated list.
const ADDRESS_KEYWORDS: [&str; 3] = ["host", "hostaddr", "port"];

/// The other keywords of libpq, and those that pgx and GORM commonly add. An unknown keyword may be a mistyped `port`.
const OTHER_KEYWORDS: &str = "application_name channel_binding client_encoding connect_timeout dbname \
    fallback_application_name krbsrvname load_balance_hosts max_protocol_version min_protocol_version options passfile \
    password replication require_auth requirepeer requiressl search_path service statement_timeout \
    target_session_attrs tcp_user_timeout TimeZone timezone user";
const OTHER_KEYWORD_PREFIXES: [&str; 6] = ["gss", "keepalives", "oauth_", "pool_", "scram_", "ssl"];

const DEFAULT_PORT: &str = "5432";

/// Whether the text starts with `KEYWORD=`. Such a string has no delimiter, so it extends to the end of a list.
pub(super) fn is_connection_string(text: &str) -> bool {
    split_keyword(text).is_some()
}

/// Returns each server as an unvalidated `HOST:PORT`.
pub(super) fn endpoints(text: &str) -> Result<Vec<String>, &'static str> {
    let settings = settings(text)?;
    if settings.contains_key("service") {
        return Err("the connection string names a service, which can set the host or port");
    }
    let [hosts, addresses, ports] = ADDRESS_KEYWORDS.map(|keyword| {
        let list = settings.get(keyword).filter(|list| !list.is_empty());
        list.map_or_default(|list| list.split(',').map(str::trim).collect::<Vec<_>>())
    });
    let count = hosts.len().max(addresses.len());
    if count == 0 {
        return Err("the connection string has no host; quote it as one argument, e.g. 'host=db1 port=5432'");
    }
    if ![0, count].contains(&hosts.len().min(addresses.len())) || ![0, 1, count].contains(&ports.len()) {
        return Err("the host, hostaddr and port lists of the connection string differ in length");
    }
    let endpoint = |index: usize| {
        let host = entry(&addresses, index).or(entry(&hosts, index));
        let host = host.ok_or("the connection string has an empty host; check for an unset variable")?;
        if host.starts_with(['/', '@']) {
            return Err("the connection string names a Unix socket");
        }
        let port = entry(&ports, if ports.len() == 1 { 0 } else { index }).unwrap_or(DEFAULT_PORT);
        Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
    };
    (0..count).map(endpoint).collect()
}

/// libpq treats an empty entry as a missing one.
fn entry<'a>(list: &[&'a str], index: usize) -> Option<&'a str> {
    list.get(index).copied().filter(|entry| !entry.is_empty())
}

fn settings(mut text: &str) -> Result<HashMap<&str, String>, &'static str> {
    let mut settings = HashMap::new();
    while !text.is_empty() {
        let (keyword, after) = split_keyword(text).ok_or(
            "the connection string has a word that is not a libpq KEYWORD=VALUE; quote values that contain spaces, \
             and put other peers first",
        )?;
        let start = after.trim_start();
        let is_address = ADDRESS_KEYWORDS.contains(&keyword);
        let (value, rest) = split_value(start).ok_or("the connection string ends inside a quote or an escape")?;
        if !start.starts_with('\'') {
            // libpq reads `password= port=6432` as a password and no port.
            if start.len() < after.len() && value.contains('=') {
                return Err("the connection string has a keyword without a value; write an empty value as ''");
            }
            if !is_address && value.contains([',', ';']) {
                return Err("cannot tell whether a ',' or ';' in the connection string starts another peer; put the \
                            value in single quotes, and other peers first");
            }
        }
        if settings.insert(keyword, value).is_some() && is_address {
            return Err("the connection string repeats host, hostaddr or port; list several servers as host=a,b");
        }
        text = rest.trim_start();
    }
    Ok(settings)
}

/// Returns a known keyword and the text after its `=`.
fn split_keyword(text: &str) -> Option<(&str, &str)> {
    let (keyword, rest) = text.split_at(text.find(|c: char| !c.is_ascii_alphabetic() && c != '_')?);
    let after = rest.trim_start().strip_prefix('=')?;
    let is_known = ADDRESS_KEYWORDS.into_iter().chain(OTHER_KEYWORDS.split(' ')).any(|known| known == keyword)
        || OTHER_KEYWORD_PREFIXES.iter().any(|prefix| keyword.starts_with(prefix));
    is_known.then_some((keyword, after))
}

/// Returns a value without its quotes and backslashes, and the text after it.
fn split_value(text: &str) -> Option<(String, &str)> {
    let quoted = text.strip_prefix('\'');
    let mut value = String::new();
    let mut chars = quoted.unwrap_or(text).chars();
    loop {
        match (chars.next(), quoted) {
            (Some('\\'), _) => value.push(chars.next()?),
            (Some('\''), Some(_)) | (None, None) => break,
            (Some(c), None) if c.is_whitespace() => break,
            (c, _) => value.push(c?),
        }
    }
    Some((value, chars.as_str()))
}
