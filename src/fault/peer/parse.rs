//! The parser for peers, shared by the command line, scenarios, sessions and the library.
//!
//! Neither a parsed peer nor an error contains the credentials, path or query of a URL or connection string.

use std::str::FromStr;

use super::plain::{is_numeric, parse_address, parse_plain, split_port};
use super::scheme::{check_names_host, default_port, is_http};
use super::url::Url;
use super::{Host, Members, PeerSpec, go_dsn, libpq, parameters};

const HIDDEN_PEER: &str = "invalid peer (not shown, because it may contain a password); expected HOST, HOST:PORT or \
                           SCHEME://USER:PASSWORD@HOST:PORT with a percent-encoded password";

/// Parses a comma-separated list of peers. A URL or connection string with several hosts yields one peer for each.
///
/// # Errors
/// Fails if an entry is empty or is not a peer.
pub fn parse_peers(list: &str) -> Result<Vec<PeerSpec>, String> {
    parse_peers_or(list, |peer| peer, |_| None)
}

/// Like [`parse_peers`], but `other` may accept an entry that is not a peer.
pub(crate) fn parse_peers_or<T>(
    mut list: &str,
    convert: impl Fn(PeerSpec) -> T,
    other: impl Fn(&str) -> Option<T>,
) -> Result<Vec<T>, String> {
    let mut entries = Vec::new();
    let mut may_be_in_password = false;
    loop {
        let rest = if let Some((peers, rest)) = first_servers(list, may_be_in_password).map_err(suggest_plain)? {
            entries.extend(peers.into_iter().map(&convert));
            may_be_in_password = false;
            rest
        } else {
            let (entry, rest) = list.split_at(list.find(',').unwrap_or(list.len()));
            let entry = if rest.is_empty() { entry } else { entry.trim_end() };
            may_be_in_password |= entry.contains(':');
            let parsed =
                without_path(entry).and_then(parse_plain).map(&convert).or_else(|error| other(entry).ok_or(error));
            entries.push(parsed.map_err(|error| hide_secret(error, entry, &[rest]))?);
            rest
        };
        let Some(next) = rest.strip_prefix(',') else { return Ok(entries) };
        list = next.trim_start();
        may_be_in_password &= list.len() == next.len();
    }
}

/// If the list starts with a URL or connection string, returns its servers and the rest of the list.
fn first_servers(list: &str, may_be_in_password: bool) -> Result<Option<(Vec<PeerSpec>, &str)>, String> {
    let url = match Url::parse_first(list)? {
        None if libpq::is_connection_string(list) => return Ok(Some((libpq_peers(list)?, ""))),
        None => Url::of_first_dsn(list, may_be_in_password)?,
        url => url,
    };
    let Some(url) = url else { return Ok(None) };
    check_names_host(&url.scheme)?;

    let mut peers = url_peers(&url).map_err(|error| hide_secret(error, url.hosts, &[url.tail, url.rest]))?;
    if !is_http(&url.scheme) {
        peers.extend(parameters::servers(&url.scheme, url.tail)?);
    }
    Ok(Some((peers, url.rest)))
}

fn suggest_plain(error: String) -> String {
    let or = if error.contains("; ") { ", or" } else { ";" };
    if error.contains(":PORT") { error } else { format!("{error}{or} list each server as HOST:PORT") }
}

/// Replaces an error if the text that it quotes may be a `password=` parameter, or credentials that end at a later `@`.
fn hide_secret(error: String, quoted: &str, following: &[&str]) -> String {
    let may_be_secret = quoted.contains(['@', '=']) || following.iter().any(|text| text.contains('@'));
    if may_be_secret { HIDDEN_PEER.into() } else { error }
}

/// Returns the host and port of `HOST:PORT` or of a URL that a server advertises, which may be a wildcard address.
pub(crate) fn parse_endpoint(text: &str) -> Option<(&str, u16)> {
    let (host, port) = split_port(Url::parse_first(text).ok()?.map_or(text, |url| url.hosts));
    Some((host.trim_matches(['[', ']']), port?.parse().ok()?))
}

impl FromStr for PeerSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let [peer] = <[Self; 1]>::try_from(parse_peers(text)?).map_err(|_| "expected one peer, got a list")?;
        Ok(peer)
    }
}

impl PeerSpec {
    /// Gives an HTTP URL without a port that of its scheme. Call this only where a port is required: elsewhere such a
    /// URL means the whole host. URLs of other schemes always have a port.
    #[must_use]
    pub fn with_default_port(self) -> Self {
        let port = self.text.split_once("://").and_then(|(scheme, _)| default_port(scheme));
        port.and_then(|port| parse_plain(&self.text_with_port(port)).ok()).unwrap_or(self)
    }
}

fn libpq_peers(text: &str) -> Result<Vec<PeerSpec>, String> {
    let peer = |endpoint: &String| match parse_plain(endpoint) {
        Ok(peer) if peer.ports.is_some_and(|ports| ports.first == ports.last) && !endpoint.contains('/') => Ok(peer),
        _ => Err("the connection string has an invalid host or port; put other peers before it".to_owned()),
    };
    libpq::endpoints(text)?.iter().map(peer).collect()
}

/// Removes the path of `HOST:PORT/PATH`, which is a chroot in `ZooKeeper` and a database elsewhere.
fn without_path(entry: &str) -> Result<&str, String> {
    let Some((host, after)) = entry.rsplit_once(':') else { return Ok(entry) };
    let Some((port, path)) = after.split_once('/') else { return Ok(entry) };
    let endpoint = &entry[..host.len() + ":".len() + port.len()];
    let is_path = path.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c));
    if !is_path || !parse_plain(endpoint).is_ok_and(|peer| peer.ports.is_some() && peer.host != Host::Itself) {
        return Ok(entry);
    }
    match &*path.to_ascii_lowercase() {
        proto @ ("tcp" | "udp") => Err(format!("{entry}: a peer has no protocol; use {endpoint} --proto {proto}")),
        path if is_numeric(path) => {
            Err(format!("{entry}: cannot tell a path from a port or prefix; use HOST:PORT or ADDR/BITS:PORT"))
        }
        _ => Ok(endpoint),
    }
}

fn url_peers(url: &Url) -> Result<Vec<PeerSpec>, String> {
    let hosts =
        url.hosts.split(',').flat_map(|host| host.split("%2C")).flat_map(|host| host.split("%2c")).map(str::trim);
    if url.scheme != "etcd" {
        return hosts.map(|host| url_peer(&url.scheme, host)).collect();
    }
    let selector = url.tail.trim_end().trim_start_matches('/');
    if selector == "?others" && url.hosts.contains(',') {
        return Err("?others excludes the member in the URL, so it needs a single HOST:PORT".into());
    }
    hosts.map(|endpoint| etcd_peer(endpoint, selector)).collect()
}

fn url_peer(scheme: &str, host: &str) -> Result<PeerSpec, String> {
    // Migration tools put a scheme before a Go DSN: `mysql://app@tcp(db1:3306)/app`.
    let host = if let Some((address, "")) = go_dsn::split_address(host) { address } else { host };
    if split_port(host).0.is_empty() {
        return Err(format!("the {scheme}:// URL has no host; expected {scheme}://HOST:PORT"));
    }
    let peer = parse_plain(host)?;
    if peer.ports.is_some() || peer.finds_ports() {
        return Ok(peer);
    }
    if is_http(scheme) {
        return Ok(PeerSpec { text: format!("{scheme}://{host}"), ..peer });
    }
    let Some(port) = default_port(scheme) else {
        let with_port = peer.text_with_port("PORT");
        return Err(format!("no default port is known for {scheme}://; use {with_port}, or {host} for the whole host"));
    };
    parse_plain(&peer.text_with_port(port))
}

fn etcd_peer(endpoint: &str, selector: &str) -> Result<PeerSpec, String> {
    let expected = || format!("etcd://{endpoint}: expected etcd://HOST:PORT with a member's client port");
    let which = match selector {
        "" => Members::All,
        "?leader" => Members::Leader,
        "?followers" => Members::Followers,
        "?others" => Members::Others,
        _ => {
            let name = selector.split('=').next().unwrap_or_default();
            return Err(format!("etcd://{endpoint}: unknown selector {name}; expected ?leader, ?followers or ?others"));
        }
    };
    if endpoint.is_empty() {
        return Err(expected());
    }
    match parse_address(endpoint)? {
        (_, Some(ports)) if ports.first == ports.last => {
            let host = Host::Etcd { endpoint: endpoint.into(), which };
            Ok(PeerSpec { text: format!("etcd://{endpoint}{selector}"), host, ports: None })
        }
        _ => Err(expected()),
    }
}
