//! The kernel's counts in one namespace at one time.

use std::collections::{BTreeMap, HashSet};

use anyhow::Result;

use crate::linux::netlink::sockets::{Ends, Socket};
use crate::linux::snapshot::Snapshot;

#[derive(Debug, Default)]
pub(super) struct Counts {
    /// The TCP sockets that a process holds and can still write to.
    pub(super) sockets: BTreeMap<Ends, Socket>,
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
    /// The counts of these sockets, without any device.
    pub(super) fn of<'a>(sockets: impl IntoIterator<Item = &'a Socket>) -> Self {
        let mut counts = Self::default();
        for socket in sockets {
            counts.ends.insert(socket.ends());
            if socket.is_writable() {
                counts.sockets.insert(socket.ends(), *socket);
            }
        }
        counts
    }

    /// Adds the frames that these devices have sent.
    pub(super) fn with_frames(mut self, snapshot: &Snapshot, devices: &[u32]) -> Result<Self> {
        for index in devices {
            let device = snapshot.interfaces()?.iter().find(|device| device.index == *index);
            if let Some(device) = device
                && let Some(count) = device.sent_frames
            {
                self.frames.insert(*index, SentFrames { device: device.name.clone(), count });
            }
        }
        Ok(self)
    }
}
