//! The kernel's counts in one namespace at one time.

use std::collections::{BTreeMap, HashSet};

use anyhow::Result;

use crate::linux::netlink::sockets::{Ends, TcpActivity};
use crate::linux::snapshot::Snapshot;

#[derive(Debug, Default)]
pub(super) struct Counts {
    /// The TCP sockets that a process holds and can still write to.
    pub(super) sockets: BTreeMap<Ends, TcpActivity>,
    /// All TCP sockets, including those that are closing or wait for `accept`.
    pub(super) ends: HashSet<Ends>,
    /// By the index of the device.
    pub(super) frames: BTreeMap<u32, SentFrames>,
}

#[derive(Debug)]
pub(super) struct SentFrames {
    pub(super) device: String,
    pub(super) count: u64,
}

impl Counts {
    /// Reads the sockets, and the frames that these devices have sent.
    pub(super) fn read(snapshot: &Snapshot, devices: &[u32]) -> Result<Self> {
        let sockets = snapshot.activity()?.iter().map(|socket| ((socket.local, socket.remote), *socket)).collect();
        let ends = snapshot.all_ends()?.iter().copied().collect();

        let mut frames = BTreeMap::new();
        for index in devices {
            let device = snapshot.interfaces()?.iter().find(|device| device.index == *index);
            if let Some(device) = device
                && let Some(count) = device.sent_frames
            {
                frames.insert(*index, SentFrames { device: device.name.clone(), count });
            }
        }
        Ok(Self { sockets, ends, frames })
    }
}
