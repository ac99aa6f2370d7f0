//! Applies a [`Shape`] to packets and holds them until they are due. Times are those of any monotonic clock.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;

use super::dropped::Dropped;
use super::frame::{ETHERNET_HEADER, Frame};
use crate::fault::{Percent, Shape};

/// The memory bound of one queue.
const MAX_BYTES: usize = 64 << 20;
/// An upper estimate of what the map and the allocator add to each frame.
const FRAME_OVERHEAD: usize = 192;
/// With `--rate`, packets are dropped once the link is busy for this long, as in a router's buffer.
const LINK_BUFFER: Duration = Duration::from_millis(100);

pub(super) struct Queue {
    shape: Shape,
    rng: Rng,
    /// For packets to the peers and from them.
    directions: [DirectionState; 2],
    /// By due time, then in order of arrival.
    frames: BTreeMap<(Duration, u64), Frame>,
    arrivals: u64,
    bytes: usize,
    pub(super) dropped: Dropped,
}

#[derive(Default)]
struct DirectionState {
    /// When the link has transmitted all accepted packets at `--rate`.
    idle_at: Duration,
    /// Keeps jitter from reordering packets.
    last_due: Duration,
}

impl Queue {
    pub(super) fn new(shape: Shape, rng: Rng) -> Self {
        let (directions, dropped) = Default::default();
        Self { shape, rng, directions, frames: BTreeMap::new(), arrivals: 0, bytes: 0, dropped }
    }

    pub(super) fn push(&mut self, mut frame: Frame, arrived: Duration) {
        if self.shape.mtu.is_some_and(|mtu| frame.ip_len() > usize::from(mtu)) {
            self.dropped.mtu += 1;
            return;
        }
        let Some(due) = self.schedule(&frame, arrived) else {
            self.dropped.rate += 1;
            return;
        };
        let payload = frame.payload_mut();
        if !payload.is_empty() && happens(self.shape.corrupt, &mut self.rng) {
            payload[self.rng.usize(..payload.len())] ^= 1 << self.rng.u8(..8);
        }
        if happens(self.shape.duplicate, &mut self.rng) {
            self.insert(frame.clone(), due);
        }
        self.insert(frame, due);
    }

    /// Returns when the frame is due, or `None` if the link's buffer is full.
    fn schedule(&mut self, frame: &Frame, arrived: Duration) -> Option<Duration> {
        let Shape { delay, jitter, rate, reorder, .. } = self.shape;
        let direction = &mut self.directions[usize::from(frame.diversion.is_from_peer)];
        let mut transmitted = arrived;
        if let Some(rate) = rate {
            if direction.idle_at > arrived + LINK_BUFFER {
                return None;
            }
            let bits = (frame.ip_len() + ETHERNET_HEADER) as u64 * 8;
            transmitted = direction.idle_at.max(arrived) + Duration::from_nanos(bits * 1_000_000_000 / rate);
            direction.idle_at = transmitted;
        }
        if happens(reorder, &mut self.rng) {
            return Some(transmitted);
        }
        let due = transmitted + (delay + jitter.mul_f64(2.0 * self.rng.f64())).saturating_sub(jitter);
        direction.last_due = direction.last_due.max(due);
        Some(direction.last_due)
    }

    fn insert(&mut self, frame: Frame, due: Duration) {
        if self.bytes + memory(&frame) > MAX_BYTES {
            self.dropped.overflow += 1;
            return;
        }
        self.bytes += memory(&frame);
        self.arrivals += 1;
        self.frames.insert((due, self.arrivals), frame);
    }

    pub(super) fn next_due(&self) -> Option<Duration> {
        self.frames.first_key_value().map(|((due, _), _)| *due)
    }

    /// Removes the next frame if it is due by `now`.
    pub(super) fn pop(&mut self, now: Duration) -> Option<Frame> {
        let frame = self.frames.first_entry().filter(|first| first.key().0 <= now)?.remove();
        self.bytes -= memory(&frame);
        Some(frame)
    }
}

fn happens(share: Percent, rng: &mut Rng) -> bool {
    rng.u32(..10_000) < share.per_myriad()
}

fn memory(frame: &Frame) -> usize {
    frame.bytes.capacity() + FRAME_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{Diversion, LinkKind};
    use crate::linux::net::tap::OFFLOAD_HEADER;

    const MS: Duration = Duration::from_millis(1);

    fn queue(shape: &str) -> Queue {
        Queue::new(shape.parse().unwrap(), Rng::with_seed(1))
    }

    /// An IPv4 packet whose header carries `number`.
    fn frame(number: u32, ip_len: usize, is_from_peer: bool) -> Frame {
        let mut bytes = [&[0; OFFLOAD_HEADER][..], &[0x45], &number.to_ne_bytes()].concat();
        bytes.resize(OFFLOAD_HEADER + ip_len, 0);
        Frame::new(&bytes, Diversion { link: 0, is_incoming: false, is_from_peer }, LinkKind::Ip).unwrap()
    }

    fn number(frame: &Frame) -> u32 {
        u32::from_ne_bytes(*frame.bytes[OFFLOAD_HEADER + 1..].first_chunk().unwrap())
    }

    fn drain(queue: &mut Queue) -> Vec<(Duration, Frame)> {
        std::iter::from_fn(|| Some((queue.next_due()?, queue.pop(Duration::MAX)?))).collect()
    }

    /// Passes 10,000 packets through the queue, one per `interval`.
    fn pass(shape: &str, interval: Duration) -> Vec<(Duration, Frame)> {
        let mut queue = queue(shape);
        for number in 0..10_000 {
            queue.push(frame(number, 100, false), interval * number);
        }
        drain(&mut queue)
    }

    #[test]
    fn a_packet_leaves_exactly_when_its_delay_is_over() {
        let mut queue = queue("delay=10ms");
        queue.push(frame(0, 100, false), 5 * MS);
        assert!(queue.pop(Duration::from_micros(14_999)).is_none());
        assert!(queue.pop(15 * MS).is_some());
    }

    #[test]
    fn jitter_covers_its_range_and_keeps_the_order() {
        let shape = "delay=100ms,delay-jitter=20ms";
        let sparse = pass(shape, 50 * MS);
        let mut delays: Vec<_> = sparse.iter().map(|(due, frame)| due.abs_diff(50 * MS * number(frame))).collect();
        delays.sort();
        assert_eq!([0, 9_999].map(|index| delays[index].as_millis()), [80, 119]);
        assert!(delays[5_000].abs_diff(100 * MS) < MS);
        assert!(pass(shape, MS).iter().map(|(_, frame)| number(frame)).eq(0..10_000));
    }

    #[test]
    fn a_negative_delay_counts_as_zero() {
        let passed = pass("delay=75ms,delay-jitter=100ms", 200 * MS);
        let mut delays: Vec<_> = passed.iter().map(|(due, frame)| due.abs_diff(200 * MS * number(frame))).collect();
        delays.sort();
        // An eighth of the range from -25 ms to 175 ms is negative.
        assert!(delays[1_150].is_zero() && !delays[1_350].is_zero());
        assert_eq!(delays[9_999].as_millis(), 174);
    }

    #[test]
    fn each_direction_has_its_own_rate_and_buffer() {
        let mut queue = queue("rate=1mbit");
        // With its Ethernet header, each packet takes 10 ms.
        for number in 0..40 {
            queue.push(frame(number, 1236, number % 2 == 0), Duration::ZERO);
        }
        let times: Vec<_> = drain(&mut queue).iter().map(|(due, _)| due.as_millis()).collect();
        assert_eq!(times, (1..=11).flat_map(|step| [step * 10; 2]).collect::<Vec<_>>());
        assert_eq!(queue.dropped, Dropped { rate: 18, ..Dropped::default() });
    }

    #[test]
    fn percentages_apply_to_single_packets() {
        let is_near_500 = |count: usize| (430..570).contains(&count);
        let reordered = pass("delay=10ms,reorder=5%", MS);
        assert!(is_near_500(reordered.iter().filter(|(due, frame)| *due == MS * number(frame)).count()));
        assert!(is_near_500(pass("duplicate=5%", MS).len() - 10_000));
        let flipped = |(_, mut frame): (_, Frame)| frame.payload_mut().iter().map(|byte| byte.count_ones()).sum();
        let flips: Vec<u32> = pass("corrupt=5%", MS).into_iter().map(flipped).filter(|bits| *bits > 0).collect();
        assert!(is_near_500(flips.len()) && flips.iter().all(|bits| *bits == 1));
    }

    #[test]
    fn the_mtu_counts_the_ip_packet() {
        let mut queue = queue("mtu=1200");
        for len in 1200..=1201 {
            queue.push(frame(0, len, false), Duration::ZERO);
        }
        assert_eq!((drain(&mut queue)[0].1.ip_len(), queue.dropped.mtu), (1200, 1));
    }

    #[test]
    fn a_full_queue_counts_what_it_drops_and_recovers() {
        let mut queue = queue("delay=1s");
        for number in 0..2000 {
            queue.push(frame(number, 60_000, false), Duration::ZERO);
        }
        let held = drain(&mut queue).len();
        assert!((MAX_BYTES / 61_000..=MAX_BYTES / 60_000).contains(&held));
        assert_eq!((queue.dropped.overflow, queue.bytes), (2000 - held as u64, 0));
    }
}
