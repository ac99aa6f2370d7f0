//! Peers that are not URLs: addresses, prefixes, names and processes. Errors quote the input.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{Host, PeerSpec, Ports, ResolvedPeer, checked};
use crate::fault::text::list::EMPTY_ENTRY;

pub(super) fn parse_plain(text: &str) -> Result<PeerSpec, String> {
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
pub(super) fn parse_address(text: &str) -> Result<(Host, Option<Ports>), String> {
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

/// Splits `HOST[:PORT]` without validating the parts. An IPv6 address keeps its brackets, and needs them for a port.
pub(super) fn split_port(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => (host, Some(port)),
        _ => (text, None),
    }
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

pub(super) fn is_numeric(host: &str) -> bool {
    !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
}
