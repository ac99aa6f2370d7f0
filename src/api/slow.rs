//! The options of [`Fault::slow`](super::Fault::slow).

use std::time::Duration;

use crate::fault::{Percent, Shape};

/// What a slow link does to the packets of each affected direction. Set at least one option.
///
/// Percentages range from 0 to 100 in steps of 0.01. [`Fault::inject`](super::Fault::inject) rejects invalid options
/// with [`ErrorKind::Usage`](super::ErrorKind::Usage).
///
/// ```
/// use playdead::{Fault, SlowLink};
/// use std::time::Duration;
///
/// let link = SlowLink::new().delay(Duration::from_millis(100)).rate(1_000_000);
/// let fault = Fault::slow("10.0.0.12:2379", link);
/// ```
#[derive(Debug, Clone, Copy, Default)]
pub struct SlowLink {
    shape: Shape,
    reorder: f64,
    duplicate: f64,
    corrupt: f64,
}

impl SlowLink {
    /// Creates a link with no options set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Delays each packet by up to 10 minutes. A round trip is delayed twice if both directions are affected.
    #[must_use]
    pub fn delay(mut self, delay: Duration) -> Self {
        self.shape.delay = delay;
        self
    }

    /// Varies the delay by up to `jitter` either way, without reordering packets. A negative delay counts as zero.
    #[must_use]
    pub fn delay_jitter(mut self, jitter: Duration) -> Self {
        self.shape.jitter = jitter;
        self
    }

    /// Limits the bandwidth, including Ethernet headers, to between 1 kbit/s and 100 Gbit/s.
    #[must_use]
    pub fn rate(mut self, bits_per_second: u64) -> Self {
        self.shape.rate = Some(bits_per_second);
        self
    }

    /// Lets `percent` of the packets skip the delay and overtake the others.
    #[must_use]
    pub fn reorder(self, percent: f64) -> Self {
        Self { reorder: percent, ..self }
    }

    /// Delivers `percent` of the packets twice.
    #[must_use]
    pub fn duplicate(self, percent: f64) -> Self {
        Self { duplicate: percent, ..self }
    }

    /// Flips one bit in `percent` of the packets.
    #[must_use]
    pub fn corrupt(self, percent: f64) -> Self {
        Self { corrupt: percent, ..self }
    }

    /// Drops IP packets larger than `bytes` without an ICMP error. The minimum is 68.
    #[must_use]
    pub fn mtu(mut self, bytes: u16) -> Self {
        self.shape.mtu = Some(bytes);
        self
    }

    pub(super) fn shape(self) -> Result<Shape, String> {
        let parse = |percent: f64| percent.to_string().parse::<Percent>();
        let reorder = parse(self.reorder)?;
        let duplicate = parse(self.duplicate)?;
        let corrupt = parse(self.corrupt)?;
        Ok(Shape { reorder, duplicate, corrupt, ..self.shape })
    }
}
