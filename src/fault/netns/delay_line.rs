//! What the rules of a `slow` fault and the thread that delays its packets agree on.
//!
//! The rules forward a packet to a TAP device, with a mark that says where it was. The thread sends it on with
//! [`DelayLine::DUE`] added to the mark. Every slow fault accepts a marked packet, but only the one that set the mark
//! clears it. A packet therefore waits once in each line that it matches.

use std::time::Duration;

use ipnet::IpNet;

use super::device::Device;

/// The devices and marks of one slow fault in one namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DelayLine {
    /// The number in the name of the TAP device, which the kernel keeps unique in the namespace.
    pub number: u8,
    /// The index of the TAP device. `None` in a dry run.
    pub tap: Option<u32>,
    /// The devices at which packets are diverted.
    pub links: Vec<Link>,
    /// The addresses of this host that belong to a peer.
    pub local: Vec<IpNet>,
}

/// A device at which packets are diverted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// Its index and name.
    pub device: Device,
    /// How it carries packets.
    pub kind: LinkKind,
}

/// How a device carries packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkKind {
    /// In Ethernet frames that are addressed to this host.
    Ethernet,
    /// In Ethernet frames for any host.
    BridgePort,
    /// Back to this host. Packets are diverted only on their way out.
    Loopback,
    /// Without a link-layer header, like a VPN tunnel.
    Ip,
}

/// Where a packet was diverted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Diversion {
    /// An index into [`DelayLine::links`].
    pub link: u16,
    /// Whether the packet was arriving, rather than leaving.
    pub is_incoming: bool,
    /// Whether the packet came from a peer, rather than going to one.
    pub is_from_peer: bool,
}

impl DelayLine {
    /// The TAP devices are named with this prefix and a number.
    pub const DEVICE_PREFIX: &str = "pdslow";
    /// The rules stop diverting packets this long after the last heartbeat.
    pub const LEASE: Duration = Duration::from_secs(2);
    /// The highest line number. The next one is reserved for marks that all lines share.
    pub const MAX_NUMBER: u8 = 0xfe;
    /// Keeps the mark bits 0x4000 and 0x8000 clear, which kube-proxy uses.
    pub const MAX_LINKS: usize = 0x800;

    /// The first byte of the mark of a diverted packet.
    pub const PREFIX: u32 = 0x5d00_0000;
    /// Selects [`PREFIX`](Self::PREFIX).
    pub const PREFIX_MASK: u32 = 0xff00_0000;
    /// Selects the prefix and the line number.
    pub const LINE_MASK: u32 = 0xffff_0000;
    /// Added to the mark of a packet that has waited.
    pub const DUE: u32 = 0x2000;
    /// The mark of a frame that renews the lease.
    pub const HEARTBEAT: u32 = 0x5dff_0001;
    /// The mark of a frame that ends the lease.
    pub const STOP: u32 = 0x5dff_0002;

    /// The name of the TAP device.
    pub fn tap_name(&self) -> String {
        format!("{}{}", Self::DEVICE_PREFIX, self.number)
    }

    /// The line number in the name of a TAP device.
    pub fn number_in(name: &str) -> Option<u8> {
        name.strip_prefix(Self::DEVICE_PREFIX)?.parse().ok().filter(|number| *number <= Self::MAX_NUMBER)
    }

    /// The bits in [`LINE_MASK`](Self::LINE_MASK) of this line's marks.
    pub fn line_mark(&self) -> u32 {
        Self::PREFIX | u32::from(self.number) << 16
    }

    /// The mark of the packets that are diverted there.
    pub fn mark(&self, Diversion { link, is_incoming, is_from_peer }: Diversion) -> u32 {
        self.line_mark() | u32::from(link) << 2 | u32::from(is_incoming) << 1 | u32::from(is_from_peer)
    }

    /// The inverse of [`mark`](Self::mark). `None` if the mark is not one of this line.
    pub fn diversion(&self, mark: u32) -> Option<Diversion> {
        let link = u16::try_from(mark ^ self.line_mark()).ok()? >> 2;
        let diversion = Diversion { link, is_incoming: mark & 2 != 0, is_from_peer: mark & 1 != 0 };
        (usize::from(link) < self.links.len()).then_some(diversion)
    }

    /// The links with their diversions for one side and direction.
    pub fn diversions(&self, is_incoming: bool, is_from_peer: bool) -> impl Iterator<Item = (&Link, Diversion)> {
        let all = self.links.iter().zip((0..u16::MAX).map(move |link| Diversion { link, is_incoming, is_from_peer }));
        all.filter(move |(link, _)| !(is_incoming && link.kind == LinkKind::Loopback))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_reads_back_only_its_own_marks() {
        let eth0 = Link { device: Device { index: 2, name: "eth0".into() }, kind: LinkKind::Ethernet };
        let line = DelayLine { number: 7, links: vec![eth0; DelayLine::MAX_LINKS], ..DelayLine::default() };
        let other = DelayLine { number: DelayLine::MAX_NUMBER, ..line.clone() };
        for (_, diversion) in line.diversions(true, false).chain(line.diversions(false, true)) {
            assert_eq!(line.diversion(line.mark(diversion)), Some(diversion));
            assert_eq!(other.diversion(line.mark(diversion)), None);
        }
        for mark in [0, DelayLine::HEARTBEAT, DelayLine::STOP] {
            assert_eq!((line.diversion(mark), other.diversion(mark)), (None, None));
        }
    }
}
