//! Tags carry a decision about a packet from one hook to a later one.
//!
//! A tag is the packet's priority, not its mark. VPNs, CNIs and container engines change the mark between our hooks,
//! and route, masquerade or drop by it. The first four bits tell playdead's priorities apart:
//!
//! | Bits | Meaning |
//! | --- | --- |
//! | 2, 3 | the process that sent the packet |
//! | 4 | the scope of a slow fault |
//! | 5 | a socket that is older than its cgroup (`linux::process::socket_tags`) |
//! | 7 | what happens to the packet |
//!
//! The last four bits select the queue of a device. Only a socket's tag keeps them, and they are 0 in all others.
//!
//! The tests use imitations of the rules of Tailscale, Calico, Cilium, kube-proxy, kubelet and Docker 28. They do not
//! run these programs.

use super::super::element::Element;
use super::{Key, Order, Set, Stmt};
use crate::fault::{ProgramSockets, Proto, ResolvedScope};
use crate::id::MarkedPort;

const MEANING_BITS: u32 = 0xf000_0000;
const OPENED: u32 = 0x2000_0000;
const MEMBER: u32 = 0x3000_0000;
const SCOPE: u32 = 0x4000_0000;

/// A segment that playdead has forged on behalf of a dead process.
pub const FORGED_TAG: u32 = 0x7100_0010;
/// Forged segments also need a mark, which is all that a capture filter or a `socket` expression can read. No common
/// program uses these bits.
pub const FORGED_MARK: u32 = 0x60;
/// The bits in which to look for [`FORGED_MARK`]. Other programs may have changed the rest.
pub const FORGED_MARK_BITS: u32 = 0x7f;
/// The mark of an older UDP socket that has none of its own (`linux::process::socket_tags`). It uses a bit of
/// [`FORGED_MARK`].
pub const OLDER_UDP_MARK: u32 = 0x40;

/// Rerouted to lo, to be dropped there.
pub(super) const DOOMED: u32 = 0x7100_0020;
/// The copy of a packet that is to be rejected.
pub(super) const COPY: u32 = 0x7100_0030;
/// To be rejected as by a closed port.
pub(super) const REFUSED: u32 = 0x7100_0040;
/// To be rejected by ICMP, even if it is TCP.
pub(super) const UNREACHABLE: u32 = 0x7100_0050;
/// A local peer's bare ACK that is to be copied to lo.
pub(super) const ANSWER: u32 = 0x7100_0060;
/// The first packet of a NATed connection, to be dropped once conntrack has stored it.
pub(super) const DROP_AT_EGRESS: u32 = 0x7100_0070;
/// A packet that `br_netfilter` sends through the bridge device before the forward hook.
pub(super) const DETOUR: u32 = 0x7100_0080;

/// Sent on a connection that a failed process has opened. All faults derive the same `owner` for one process, so they
/// neither overwrite each other's tags nor act on another process's packets.
pub(super) fn opened_by(owner: u64) -> u32 {
    OPENED | owner_bits(owner)
}

/// Whether the statement sets a tag of [`opened_by`].
pub(super) fn sets_opened(stmt: &Stmt) -> bool {
    let Stmt::Write(Key::Priority, value) = stmt else { return false };
    value.first_chunk().is_some_and(|tag| u32::from_ne_bytes(*tag) & MEANING_BITS == OPENED)
}

/// Matches every tag of [`opened_by`].
pub(super) fn is_opened_by_any() -> Stmt {
    Stmt::Is(Key::PriorityBits(MEANING_BITS), Order::Eq, OPENED.to_ne_bytes().to_vec())
}

/// Sent by a process of a partition.
pub(super) fn sent_by_member(owner: u64) -> u32 {
    MEMBER | owner_bits(owner)
}

/// Sent by the program of a slow fault's scope. The netdev table cannot see a packet's socket.
pub(super) fn sent_in_scope(scope: &ResolvedScope) -> u32 {
    SCOPE | owner_bits(scope.digest().into())
}

fn owner_bits(owner: u64) -> u32 {
    ((owner & 0xff_ffff) as u32) << 4
}

pub(super) fn tag(tag: u32) -> Stmt {
    Stmt::Write(Key::Priority, tag.to_ne_bytes().to_vec())
}

pub(super) fn has_tag(tag: u32) -> Stmt {
    Stmt::Is(Key::Priority, Order::Eq, tag.to_ne_bytes().to_vec())
}

pub(super) fn lacks_tag(tag: u32) -> Stmt {
    Stmt::Is(Key::Priority, Order::Ne, tag.to_ne_bytes().to_vec())
}

/// The sets of a program's older sockets: by their tags, and by their UDP ports. Empty ones are left out.
pub(super) fn of_older_sockets(tags: &'static str, udp_ports: &'static str, program: &ProgramSockets) -> Vec<Set> {
    let by_tag = program.tags.iter().map(|tag| Element::one(&[&tag.to_ne_bytes()])).collect();
    let mut by_port = Vec::new();
    for MarkedPort { port, mark } in &program.udp_ports {
        by_port.push(Element::one(&[Proto::Udp.numbers(), &port.to_be_bytes(), &mark.to_ne_bytes()]));
    }

    let mut sets = Vec::from_iter(Set::fixed(tags, vec![Key::Priority], by_tag));
    sets.extend(Set::fixed(udp_ports, vec![Key::L4proto, Key::Sport, Key::Mark], by_port));
    sets
}
