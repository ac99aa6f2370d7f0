//! A diverted packet, with the offload header and link-layer header that it is sent with.

use crate::fault::{Diversion, LinkKind};
use crate::linux::net::tap::OFFLOAD_HEADER;

pub(super) const ETHERNET_HEADER: usize = 14;
pub(super) const IPV4: u16 = 0x0800;
pub(super) const IPV6: u16 = 0x86dd;
/// The offsets of `hdr_len` and `csum_start` in the offload header. Both count from the start of the frame.
const FRAME_OFFSETS: [usize; 2] = [2, 6];

#[derive(Debug, Clone)]
pub(super) struct Frame {
    pub(super) diversion: Diversion,
    pub(super) ether_type: u16,
    pub(super) bytes: Vec<u8>,
    ip_start: usize,
}

impl Frame {
    /// Returns `None` if the bytes are not an IP packet from this kind of link.
    pub(super) fn new(captured: &[u8], diversion: Diversion, link: LinkKind) -> Option<Self> {
        let ip_start = OFFLOAD_HEADER + if link == LinkKind::Ip { 0 } else { ETHERNET_HEADER };
        let ether_type = match captured.get(ip_start)? >> 4 {
            4 => IPV4,
            6 => IPV6,
            _ => return None,
        };
        let mut frame = Self { diversion, ether_type, bytes: captured.to_vec(), ip_start };
        if link == LinkKind::Ip && diversion.is_incoming {
            frame.add_ethernet_header();
        }
        Some(frame)
    }

    /// An incoming packet returns through the TAP device, which needs this header. The redirect removes it again.
    fn add_ethernet_header(&mut self) {
        for at in FRAME_OFFSETS {
            let offset = usize::from(u16::from_ne_bytes([self.bytes[at], self.bytes[at + 1]]));
            let moved = u16::try_from(offset + ETHERNET_HEADER).unwrap_or(u16::MAX);
            self.bytes[at..at + 2].copy_from_slice(&moved.to_ne_bytes());
        }
        let header = [0; 12].into_iter().chain(self.ether_type.to_be_bytes());
        self.bytes.splice(OFFLOAD_HEADER..OFFLOAD_HEADER, header);
        self.ip_start += ETHERNET_HEADER;
    }

    /// The length of the IP packet.
    pub(super) fn ip_len(&self) -> usize {
        self.bytes.len() - self.ip_start
    }

    /// The bytes after the IP header.
    pub(super) fn payload_mut(&mut self) -> &mut [u8] {
        let header = if self.ether_type == IPV6 { 40 } else { usize::from(self.bytes[self.ip_start] & 0xf) * 4 };
        self.bytes.get_mut(self.ip_start + header..).unwrap_or_default()
    }
}
