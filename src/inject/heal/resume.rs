//! Triggers the retransmission of dropped replies when `hung-process` is healed.
//!
//! A process that really hung answers its pending requests as soon as it resumes. Under the fault, the process has
//! already sent those replies, and they were dropped.
//!
//! The replies wait for TCP's next retransmission if the fault expires or flaps, or if playdead is killed. They also
//! wait if the peer is remote and the rules are on a bridge or an IPv6 router.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use anyhow::Result;
use ipnet::{IpNet, Ipv6Net};

use crate::fault::Kind;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::elements;
use crate::linux::net::tcp_resend::{Unheard, resend};
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::sockets::{Ends, Socket};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::{KnownConnection, Located, Snapshot, WantedPeer};
use crate::nft::SAID;

/// Makes the processes of these faults retransmit their replies. The tables must still exist, but already accept all
/// packets.
pub(super) fn send_answers(ns: &NetNs, nft: &Nft, faults: &[ActiveFault]) -> Result<()> {
    let hung = faults.iter().filter(|fault| matches!(fault.kind(), Some(Kind::HungProcess(_))));
    let maps = hung.flat_map(|fault| fault.families.iter().map(move |family| (*family, fault.name.table())));
    let entries =
        maps.flat_map(|(family, table)| SAID.into_iter().flat_map(move |map| elements(nft, family, &table, map)));
    let mut said: Vec<_> = entries.flatten().map(|entry| (entry.key, entry.data)).collect();
    // The tables of one fault can have the same entries.
    said.sort_unstable();
    said.dedup();
    if said.is_empty() {
        return Ok(());
    }

    let snapshot = Snapshot::of(ns);
    let here = by_key(snapshot.tcp_sockets()?.iter().flat_map(|one| [one.ends(), (one.remote, one.local)]));
    resend(ns, &mut said, |(key, sequence)| unheard(sequence, *here.get(&short(key))?))?;
    if said.is_empty() {
        return Ok(());
    }

    // A bridge has no address to send from, and on a router the map holds only half of an IPv6 address. So the rest is
    // sent in the process's own namespace.
    let wanted = said.iter().map(|(key, _)| WantedPeer::new(possible_addresses(key), [ShortKey(short(key))]));
    for Located { snapshot: other, .. } in snapshot.locate(wanted.collect())? {
        let theirs = by_key(other.tcp_sockets().unwrap_or_default().iter().map(Socket::ends));
        // A namespace that has disappeared has nothing to retransmit.
        let _ = resend(other.ns()?, &mut said, |(key, sequence)| unheard(sequence, *theirs.get(&short(key))?));
        if said.is_empty() {
            return Ok(());
        }
    }
    resend(ns, &mut said, |(key, sequence)| unheard(sequence, ends4(key)?))
}

/// A connection that is known only by its [`key`].
#[derive(Clone, PartialEq, Eq, Hash)]
struct ShortKey(Vec<u8>);

impl KnownConnection for ShortKey {
    fn found_in(namespace: &Snapshot, keys: &[Self]) -> Result<HashSet<Self>> {
        let sockets: HashSet<_> = namespace.tcp_sockets()?.iter().map(Socket::ends).map(key).collect();
        Ok(keys.iter().filter(|short| sockets.contains(&short.0)).cloned().collect())
    }
}

/// The map has only a hash of the process's IPv6 address.
fn possible_addresses(key: &[u8]) -> IpNet {
    ends4(key).map_or_else(|| Ipv6Net::default().into(), |(from, _)| from.ip().into())
}

/// The process's end comes first.
fn unheard(sequence: &[u8], (from, to): Ends) -> Option<Unheard> {
    Some(Unheard { from, to, sequence: u32::from_be_bytes(sequence.try_into().ok()?) })
}

fn by_key(all: impl Iterator<Item = Ends>) -> HashMap<Vec<u8>, Ends> {
    all.map(|ends| (key(ends), ends)).collect()
}

/// The lookup key: both ports, followed by both IPv4 addresses or by the lower half of the other end's IPv6 address.
fn key((from, to): Ends) -> Vec<u8> {
    let ports = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    let addresses = match (from.ip(), to.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => [from.octets(), to.octets()].concat(),
        (IpAddr::V6(_), IpAddr::V6(to)) => to.octets()[8..].to_vec(),
        _ => Vec::new(),
    };
    [ports, addresses].concat()
}

/// Converts a key of the kernel's map to a lookup key, by removing the hash of the IPv6 addresses.
fn short(key: &[u8]) -> Vec<u8> {
    let (ports, rest) = key.split_at(key.len().min(4));
    [ports, &rest[rest.len().saturating_sub(8)..]].concat()
}

fn ends4(key: &[u8]) -> Option<Ends> {
    let (ports, addresses) = key.split_at_checked(4).filter(|(_, addresses)| addresses.len() == 8)?;
    let end = |number: usize| {
        let ip: [u8; 4] = *addresses.as_chunks().0.get(number)?;
        let port = *ports.as_chunks().0.get(number)?;
        Some((ip, u16::from_be_bytes(port)).into())
    };
    Some((end(0)?, end(1)?))
}
