//! The classic BPF program of the capture socket.

use std::ops::RangeInclusive;

use socket2::SockFilter;

use crate::nft::{FORGED_MARK, FORGED_MARK_BITS};

/// Bytes kept of a captured packet: the longest IPv4 and TCP headers.
pub(super) const SNAP_LENGTH: u16 = 120;
/// With more ports than this, all ports are captured.
const MAX_PORTS: usize = 120;

const LOAD_WORD: u16 = 0x20;
const LOAD_BYTE: u16 = 0x30;
/// These two load relative to the index register, which holds the offset of the TCP header.
const LOAD_TCP_HALF_WORD: u16 = 0x48;
const LOAD_TCP_BYTE: u16 = 0x50;
const LOAD_LENGTH: u16 = 0x80;
const SUBTRACT_INDEX: u16 = 0x1c;
const SET_INDEX: u16 = 0x01;
const SET_INDEX_TO_IPV4_LENGTH: u16 = 0xb1;
const AND: u16 = 0x54;
const SHIFT_RIGHT: u16 = 0x74;
const IF_EQUAL: u16 = 0x15;
const IF_GREATER: u16 = 0x25;
const IF_AT_LEAST: u16 = 0x35;
const IF_BITS_SET: u16 = 0x45;
const RETURN: u16 = 0x06;

const DROP: SockFilter = step(RETURN, 0);
const ACCEPT: SockFilter = step(RETURN, SNAP_LENGTH as u32);

/// Offsets in the TCP header.
const SOURCE_PORT: u32 = 0;
const DESTINATION_PORT: u32 = 2;

/// Accepts TCP between `peer_ports` and `client_ports`, except for playdead's own packets.
pub(super) fn program(peer_ports: &[u16], client_ports: &RangeInclusive<u16>) -> Vec<SockFilter> {
    let checks = require_tcp().into_iter().chain(require_port_in(client_ports)).chain(drop_forged());
    checks.chain(accept_ports(peer_ports)).collect()
}

/// Also sets the index register. Linux sends no IPv6 extension headers with TCP.
fn require_tcp() -> [SockFilter; 10] {
    const TCP: u32 = 6;
    [
        // The IP version.
        step(LOAD_BYTE, 0),
        step(SHIFT_RIGHT, 4),
        branch(IF_EQUAL, 6, 3, 0),
        // IPv4.
        step(SET_INDEX_TO_IPV4_LENGTH, 0),
        step(LOAD_BYTE, 9),
        branch(IF_EQUAL, TCP, 4, 3),
        // IPv6.
        step(SET_INDEX, 40),
        step(LOAD_BYTE, 6),
        branch(IF_EQUAL, TCP, 1, 0),
        DROP,
    ]
}

fn require_port_in(ports: &RangeInclusive<u16>) -> [SockFilter; 7] {
    let first = u32::from(*ports.start());
    let last = u32::from(*ports.end());
    [
        step(LOAD_TCP_HALF_WORD, SOURCE_PORT),
        branch(IF_AT_LEAST, first, 0, 1),
        branch(IF_GREATER, last, 0, 4),
        step(LOAD_TCP_HALF_WORD, DESTINATION_PORT),
        branch(IF_AT_LEAST, first, 0, 1),
        branch(IF_GREATER, last, 0, 1),
        DROP,
    ]
}

/// Drops only marked FINs and probes. A real ACK or RST can inherit the mark, through `fwmark_reflect` or conntrack.
fn drop_forged() -> [SockFilter; 9] {
    const MARK: u32 = (libc::SKF_AD_OFF + libc::SKF_AD_MARK).cast_unsigned();
    const FLAGS: u32 = 13;
    const FIN: u32 = 1;
    /// A TCP header without options, and one byte.
    const PROBE_LENGTH: u32 = 21;
    [
        step(LOAD_WORD, MARK),
        step(AND, FORGED_MARK_BITS),
        branch(IF_EQUAL, FORGED_MARK, 0, 6),
        step(LOAD_TCP_BYTE, FLAGS),
        branch(IF_BITS_SET, FIN, 3, 0),
        step(LOAD_LENGTH, 0),
        step(SUBTRACT_INDEX, 0),
        branch(IF_EQUAL, PROBE_LENGTH, 0, 1),
        DROP,
    ]
}

fn accept_ports(ports: &[u16]) -> Vec<SockFilter> {
    if ports.len() > MAX_PORTS {
        return vec![ACCEPT];
    }
    let mut program = Vec::new();
    for field in [SOURCE_PORT, DESTINATION_PORT] {
        program.push(step(LOAD_TCP_HALF_WORD, field));
        program.extend(ports.iter().flat_map(|port| [branch(IF_EQUAL, (*port).into(), 0, 1), ACCEPT]));
    }
    program.push(DROP);
    program
}

const fn step(code: u16, value: u32) -> SockFilter {
    SockFilter::new(code, 0, 0, value)
}

/// Skips the given number of instructions, depending on the condition.
const fn branch(condition: u16, value: u32, skip_if_true: u8, skip_if_false: u8) -> SockFilter {
    SockFilter::new(condition, skip_if_true, skip_if_false, value)
}
