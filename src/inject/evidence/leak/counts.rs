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
    /// Reads the sockets, and the frames that these devices have sent.
    pub(super) fn read(snapshot: &Snapshot, devices: &[u32]) -> Result<Self> {
        let sockets = snapshot.writable_tcp()?.map(|socket| (socket.ends(), *socket)).collect();
        let ends = snapshot.tcp_sockets()?.iter().map(Socket::ends).collect();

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
