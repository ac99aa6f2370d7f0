//! The only way in which a snapshot learns anything. A test replaces the kernel here.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use super::ping::HopCounts;
use super::{Identity, Snapshot};
use crate::id::ProcessId;
use crate::linux::netlink::conntrack::TrackedConnection;
use crate::linux::netlink::route::{Address, Interface, Neighbour, NextHop, Route};
use crate::linux::netlink::sockets::{Ends, Protocol, Served, Socket};
use crate::linux::netns::NetNs;
use crate::linux::process::table::ProcessTable;

/// Other namespaces, which are opened one at a time because there may be more than the limit of open files.
pub(super) type Namespaces = Box<dyn Iterator<Item = Snapshot<'static>>>;

/// Stores no answers. [`Snapshot`] documents the queries.
pub(super) trait Source: Send + Sync {
    fn ns(&self) -> Result<&NetNs>;
    fn interfaces(&self) -> Result<Vec<Interface>>;
    fn addresses(&self) -> Result<Vec<Address>>;
    fn neighbours(&self) -> Result<Vec<Neighbour>>;
    fn next_hops(&self) -> Result<Vec<NextHop>>;
    fn route_to(&self, address: IpAddr) -> Result<Option<Route>>;
    fn hop_counts(&self, hosts: &[IpAddr], timeout: Duration) -> Result<HopCounts>;
    fn sysctl(&self, key: &str) -> Result<Option<String>>;
    fn multicast_groups(&self) -> Result<BTreeSet<IpAddr>>;
    fn listeners(&self, protocol: Protocol) -> Result<Vec<Served>>;
    fn tcp_sockets(&self) -> Result<Vec<Socket>>;
    fn recent_sockets(&self) -> Result<Vec<Socket>>;
    fn look_up(&self, wanted: &[Ends]) -> Result<Vec<Socket>>;
    fn connected_udp(&self) -> Result<Vec<Socket>>;
    fn tracked(&self) -> Result<Vec<TrackedConnection>>;
    fn tracked_in_any_state(&self) -> Result<Vec<TrackedConnection>>;
    fn identify(&self, snapshot: &Snapshot, pids: &[ProcessId]) -> Result<Identity>;
    /// All namespaces of the host that can be opened, including this one.
    fn namespaces(&self, processes: &Arc<ProcessTable>) -> Result<Namespaces>;
    /// The ID that this namespace has assigned to the other one, as in [`Interface::far_netns`].
    fn number_of(&self, other: &Snapshot) -> Option<u32>;
}
