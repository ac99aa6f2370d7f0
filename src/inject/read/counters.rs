//! The traffic that a fault has matched.

use std::fmt::{self, Display, Formatter};

use derive_more::Add;
use serde::{Deserialize, Serialize};

/// One nftables counter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Add)]
pub(crate) struct Hits {
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
}

impl Hits {
    /// The increase over an earlier reading.
    pub(crate) fn since(self, earlier: Self) -> Self {
        Self { packets: self.packets.saturating_sub(earlier.packets), bytes: self.bytes.saturating_sub(earlier.bytes) }
    }
}

/// The counters for traffic to the peers and from them.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, Add)]
pub(crate) struct BothHits {
    pub(crate) to: Hits,
    pub(crate) from: Hits,
    /// The TCP packets of health checks and verifying probes among them.
    #[serde(skip)]
    pub(crate) checks: Packets,
}

impl BothHits {
    pub(crate) fn packets(self) -> Packets {
        Packets { to: self.to.packets, from: self.from.packets }
    }

    pub(crate) fn without_checks(self) -> Packets {
        Packets {
            to: self.to.packets.saturating_sub(self.checks.to),
            from: self.from.packets.saturating_sub(self.checks.from),
        }
    }
}

/// Packets to the peers and from them. In JSON, a list of the two numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Add)]
#[serde(from = "[u64; 2]", into = "[u64; 2]")]
pub(crate) struct Packets {
    pub(crate) to: u64,
    pub(crate) from: u64,
}

impl Display for Packets {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let packets = if self.to == 1 { "packet" } else { "packets" };
        write!(f, "{} {packets} to the peer and {} from it", self.to, self.from)
    }
}

impl Packets {
    pub(crate) fn total(self) -> u64 {
        self.to + self.from
    }

    /// The sum of the known counts, or `None` if none is known.
    pub(crate) fn sum(counts: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        counts.into_iter().flatten().reduce(std::ops::Add::add)
    }
}

impl From<[u64; 2]> for Packets {
    fn from([to, from]: [u64; 2]) -> Self {
        Self { to, from }
    }
}

impl From<Packets> for [u64; 2] {
    fn from(packets: Packets) -> Self {
        [packets.to, packets.from]
    }
}
