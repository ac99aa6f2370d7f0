//! Where a rule can stand between the client and the peer.

use super::{At, Segment};
use crate::concurrently;

/// Whether there is a router in between, and where the rule is.
pub const PLACES: [(bool, At); 5] =
    [(false, At::Client), (false, At::Peer), (false, At::Switch), (true, At::Router), (true, At::Client)];

/// The same, and the peer behind a router.
pub const DEAD_HOST_PLACES: [(bool, At); 6] = [
    (false, At::Client),
    (false, At::Peer),
    (false, At::Switch),
    (true, At::Client),
    (true, At::Router),
    (true, At::Peer),
];

impl Segment {
    /// With a router in between or without.
    pub fn of(routed: bool) -> Self {
        if routed { Self::routed() } else { Self::new() }
    }
}

/// Runs for every place at once, each on a segment of its own.
pub fn at_all(run: impl Fn(&Segment, At) + Sync) {
    concurrently(PLACES, |(routed, at)| run(&Segment::of(routed), at));
}
