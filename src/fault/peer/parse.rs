//! The parser for peers, shared by the command line, scenarios, sessions and the library.
//!
//! Neither a parsed peer nor an error contains the credentials, path or query of a URL or connection string.

use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

use super::scheme::{check_names_host, default_port, is_http};
use super::url::{Url, split_port};
use super::{Host, Members, PeerSpec, Ports, ResolvedPeer, checked, go_dsn, libpq};
use crate::fault::text::list::EMPTY_ENTRY;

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
        let url = match Url::parse_first(list)? {
            None if libpq::is_connection_string(list) => {
                entries.extend(libpq_peers(list)?.into_iter().map(convert));
                return Ok(entries);
            }
            None => Url::of_first_dsn(list, may_be_in_password)?,
            url => url,
        };
        let rest = if let Some(url) = url {
            check_names_host(&url.scheme)?;
            let peers = url_peers(&url).map_err(|error| hide_secret(error, url.hosts, &[url.tail, url.rest]))?;
            entries.extend(peers.into_iter().map(&convert));
            may_be_in_password = false;
            url.rest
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
    /// URL means the whole host, as in earlier releases. URLs of other schemes always have a port.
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
    let hosts = url.hosts.split(',').map(str::trim);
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

/// Parses one peer that is not a URL.
fn parse_plain(text: &str) -> Result<PeerSpec, String> {
    let (host, ports) = match text.split_once(':') {
        None if text.is_empty() => return Err(EMPTY_ENTRY.into()),
        None if text.parse::<u16>().is_ok() => {
            return Err(format!("{text} is a port without a host; write HOST:{text}, or :{text} for the target's own"));
        }
        _ if text.trim().contains(|c: char| c.is_whitespace() || c == ';') => {
            return Err(format!("{text:?} contains whitespace or ';'; separate peers with commas"));
        }
        Some(("", ports)) if !ports.contains(':') => {
            (Host::Itself, Some(ports.parse().map_err(|error| format!("{text}: {error}"))?))
        }
        Some(("pid", pid)) => {
            (Host::Process(pid.parse().map_err(|_| format!("{text}: invalid process ID {pid:?}"))?), None)
        }
        Some(("unit", name)) if name.parse::<Ports>().is_err() => (parse_unit(text, name)?, None),
        _ => parse_address(text)?,
    };
    Ok(PeerSpec { text: text.into(), host, ports })
}

/// As in systemctl, the `.service` suffix is optional.
fn parse_unit(text: &str, name: &str) -> Result<Host, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ":-_.@\\".contains(c);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(is_plain) {
        return Err(format!("{text}: invalid systemd unit name {name:?}"));
    }
    let has_type = [".service", ".scope"].iter().any(|of| name.ends_with(of));
    Ok(Host::Unit(if has_type { name.to_owned() } else { format!("{name}.service") }))
}

/// Parses `HOST[:PORTS]`.
fn parse_address(text: &str) -> Result<(Host, Option<Ports>), String> {
    let (host, ports) = split_port(text);
    let host = match host.strip_prefix('[').map(|bracketed| bracketed.split_once(']')) {
        None => parse_host(text, host)?,
        Some(None) => return Err(format!("{text}: missing closing bracket; expected [ADDR6]:PORT")),
        Some(Some((address, ""))) => match parse_host(text, address)? {
            host @ Host::Net(IpNet::V6(_)) => host,
            _ => return Err(format!("{text}: brackets are only for IPv6 addresses")),
        },
        Some(Some(_)) => return Err(format!("{text}: expected :PORT after the closing bracket")),
    };
    if let (Host::Net(net), None) = (&host, ports)
        && net.prefix_len() == 0
    {
        let example = ResolvedPeer { net: *net, ports: Some(Ports { first: 53, last: 53 }), label: None };
        return Err(format!(
            "{text}: a /0 prefix matches every host; use a longer prefix, or a peer with a port such as {example}"
        ));
    }
    Ok((host, ports.map(str::parse).transpose().map_err(|error| format!("{text}: {error}"))?))
}

fn parse_host(text: &str, host: &str) -> Result<Host, String> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return checked(text, address.into()).map(Host::Net);
    }
    if let Some((address, bits)) = host.split_once('/')
        && (address.contains(':') || is_numeric(address))
    {
        let net = address.parse().ok().and_then(|address| IpNet::new(address, prefix_length(address, bits)?).ok());
        let net = net.ok_or_else(|| {
            format!("{text}: invalid prefix; expected ADDR/BITS with at most 32 bits for IPv4 or 128 for IPv6")
        })?;
        return if net.prefix_len() == 0 { Ok(net.trunc()) } else { checked(text, net.trunc()) }.map(Host::Net);
    }
    if host.strip_suffix('%').is_some_and(|share| share.parse::<f64>().is_ok()) {
        return Err(format!("{text} is not a peer; use --percent {}", host.trim_end_matches('%')));
    }
    if let Some((address, scope)) = host.split_once('%') {
        return Err(format!("{text}: zone %{scope} is not supported; use {address}, which matches on every interface"));
    }
    if host.contains(':') {
        return Err(format!("{text}: invalid IPv6 address"));
    }
    if is_numeric(host) || ends_in_a_number(host) {
        return Err(format!("{text}: invalid IPv4 address"));
    }
    let label = |part: &str| {
        !part.is_empty()
            && part.len() <= 63
            && !part.starts_with('-')
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
    };
    let name = host.strip_suffix('.').unwrap_or(host);
    let node = name.split_once('/').is_some_and(|(lab, node)| label(lab) && label(node));
    if name.len() <= 253 && (node || name.split('.').all(label)) {
        return Ok(Host::Name(name.into()));
    }
    Err(format!("{text}: {host:?} is not a valid address, prefix or host name"))
}

/// Parses an IPv4 netmask, or a decimal number without a sign or leading zeros.
fn prefix_length(address: IpAddr, text: &str) -> Option<u8> {
    if let (IpAddr::V4(_), Ok(netmask)) = (address, text.parse()) {
        return ipnet::ipv4_mask_to_prefix(netmask).ok();
    }
    let number: u8 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}

/// Resolvers read `0x7f000001` and `10.1.0x2` as IPv4 addresses (`inet_aton(3)`). No host name ends like that.
fn ends_in_a_number(host: &str) -> bool {
    let last = host.trim_end_matches('.').rsplit('.').next().unwrap_or(host).to_ascii_lowercase();
    let hex = last.strip_prefix("0x").is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
    hex || (!last.is_empty() && last.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_numeric(host: &str) -> bool {
    !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
}
