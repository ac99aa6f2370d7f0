//! Judges a recording for which no process has followed the sockets.
//!
//! Connects, datagrams and data count, except on the leftovers that the injection has marked. A close does not count,
//! because an idle client closes too. The exception is the close that `hush` hides after its server has stopped.

use std::collections::BTreeSet;

use super::{Flow, Observations, Witness};
use crate::fault::Kind;

impl Observations<'_> {
    pub(in super::super) fn judge_without_history(&self) -> BTreeSet<Witness> {
        let recording = self.recording;
        let mut flows: Vec<Flow> = recording.data.keys().copied().collect();
        flows.extend(recording.new_flows.keys().filter(|flow| !self.is_unwanted_multicast(**flow)));
        if self.fault.kind == Kind::Hush && !self.has_listening_peer() {
            flows.extend(recording.closes.keys().filter(|flow| self.is_close_to_waiting_client(**flow)));
        }
        let leftovers = &recording.leftovers;
        flows.retain(|flow| !leftovers.contains(flow) && !leftovers.contains(&flow.reversed()));

        let mut hosts = self.first_contacts();
        hosts.retain(|host| leftovers.iter().all(|flow| flow.source.ip() != *host));
        hosts.extend(flows.into_iter().map(|flow| self.towards_peer(flow).source.ip()));
        hosts.into_iter().map(|host| self.unnamed(host)).collect()
    }

    fn has_listening_peer(&self) -> bool {
        let mut listeners = self.end.receivers.keys();
        listeners.any(|listener| self.fault.peers.iter().any(|peer| peer.names(listener.ip(), listener.port())))
    }

    /// Only a local server is known to have stopped. Its connections to itself have no client left.
    fn is_close_to_waiting_client(&self, close: Flow) -> bool {
        let has_client =
            !self.start.is_local(close.destination.ip()) || self.start.sockets.in_use(close.reversed()).is_some();
        self.start.is_local(close.source.ip()) && has_client
    }
}
