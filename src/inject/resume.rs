//! What a process that hung was asked meanwhile is answered as soon as it goes on. One that only seemed to hang has sent its
//! answers already, and they were dropped.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use super::active::ActiveFault;
use super::survey::elements;
use super::target::everywhere;
use crate::fault::Kind;
use crate::linux::netns::NetNs;
use crate::linux::nft::Nft;
use crate::linux::sockets;
use crate::linux::tcp_resend::{Unheard, resend};
use crate::nft::SAID;

/// Has the answers of these faults' processes sent again. Their rules let everything pass by now, and are still there.
pub(super) fn send_answers(ns: &NetNs, nft: &Nft, faults: &[ActiveFault]) -> Result<()> {
    let hung = faults.iter().filter(|fault| matches!(fault.kind(), Some(Kind::HungProcess(_))));
    let maps = hung.flat_map(|fault| fault.families.iter().map(move |family| (*family, fault.name.table())));
    let entries =
        maps.flat_map(|(family, table)| SAID.into_iter().flat_map(move |map| elements(nft, family, &table, map)));
    let mut said: Vec<_> = entries.flatten().map(|entry| (entry.key, entry.data)).collect();
    // The tables of a fault know the same.
    said.sort_unstable();
    said.dedup();
    if said.is_empty() {
        return Ok(());
    }
    let here =
        by_key(sockets::all_ends(ns)?.into_iter().flat_map(|(local, remote)| [(local, remote), (remote, local)]));
    resend(ns, &mut said, |(key, sequence)| unheard(sequence, *here.get(&short(key))?))?;
    if said.is_empty() {
        return Ok(());
    }
    // A bridge has no address to speak from, and a router knows only half of an IPv6 address.
    for other in everywhere()?.filter_map(Result::ok) {
        let theirs = by_key(sockets::all_ends(&other.ns).unwrap_or_default().into_iter());
        // One that is gone meanwhile has nobody left to answer.
        let _ = resend(&other.ns, &mut said, |(key, sequence)| unheard(sequence, *theirs.get(&short(key))?));
        if said.is_empty() {
            return Ok(());
        }
    }
    resend(ns, &mut said, |(key, sequence)| unheard(sequence, ends4(key)?))
}

/// The process's end of a connection, and the other.
type Ends = (SocketAddr, SocketAddr);

fn unheard(sequence: &[u8], (from, to): Ends) -> Option<Unheard> {
    Some(Unheard { from, to, sequence: u32::from_be_bytes(sequence.try_into().ok()?) })
}

fn by_key(all: impl Iterator<Item = Ends>) -> HashMap<Vec<u8>, Ends> {
    all.map(|ends| (key(ends), ends)).collect()
}

/// Both ports, and both addresses, or of IPv6 addresses the lower half of the other end's.
fn key((from, to): Ends) -> Vec<u8> {
    let ports = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    let addresses = match (from.ip(), to.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => [from.octets(), to.octets()].concat(),
        (IpAddr::V6(_), IpAddr::V6(to)) => to.octets()[8..].to_vec(),
        _ => Vec::new(),
    };
    [ports, addresses].concat()
}

/// The same of a key of the map, which has a hash of IPv6 addresses in between.
fn short(key: &[u8]) -> Vec<u8> {
    let (ports, rest) = key.split_at(key.len().min(4));
    [ports, &rest[rest.len().saturating_sub(8)..]].concat()
}

fn ends4(key: &[u8]) -> Option<Ends> {
    let (ports, addresses) = key.split_at_checked(4).filter(|(_, addresses)| addresses.len() == 8)?;
    let end = |number: usize| {
        let ip: [u8; 4] = addresses.chunks_exact(4).nth(number)?.try_into().ok()?;
        let port = ports.chunks_exact(2).nth(number)?.try_into().ok()?;
        Some((ip, u16::from_be_bytes(port)).into())
    };
    Some((end(0)?, end(1)?))
}
