//! Finds the namespaces at the other end of a namespace's veth devices.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use anyhow::Result;

use crate::inject::netns::target::{NetnsTarget, everywhere, routable_addresses};
use crate::inject::read::survey::is_closed;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// The devices that lead to one other namespace.
pub(super) struct Link {
    pub(super) devices: Vec<u32>,
    /// `None` if this process cannot see that namespace.
    pub(super) upstream: Option<Rc<NetnsTarget>>,
}

/// The routable addresses of the visible namespaces that these are attached to.
pub(in crate::inject) fn upstream_addresses(namespaces: &[&NetNs]) -> Result<Vec<IpAddr>> {
    let mut finder = LinkFinder::default();
    for ns in namespaces {
        finder.links_of(&Snapshot::of(ns))?;
    }
    let mut addresses = Vec::new();
    for upstream in finder.0 {
        match routable_addresses(&Snapshot::of(&upstream.ns)) {
            Err(error) if is_closed(&error) => {}
            found => addresses.extend(found?),
        }
    }
    Ok(addresses)
}

/// Tries the namespaces that it has already found first.
#[derive(Default)]
pub(super) struct LinkFinder(Vec<Rc<NetnsTarget>>);

impl LinkFinder {
    /// Skips bridge ports, which lead to the namespace's own containers.
    pub(super) fn links_of(&mut self, snapshot: &Snapshot) -> Result<Vec<Link>> {
        let mut missing = BTreeMap::<u32, Vec<u32>>::new();
        for device in snapshot.interfaces()?.iter().filter(|device| !device.master_is_bridge) {
            if let Some(number) = device.far_netns {
                missing.entry(number).or_default().push(device.index);
            }
        }
        if missing.is_empty() {
            return Ok(Vec::new());
        }

        let mut links = Vec::new();
        // Scanning the host is deferred until the known namespaces have been tried.
        let scan = std::iter::once_with(everywhere).flatten().flatten().flatten().map(Rc::new);
        for other in self.0.clone().into_iter().chain(scan) {
            let number = snapshot.number_of(&Snapshot::of(&other.ns));
            let Some(devices) = number.and_then(|number| missing.remove(&number)) else { continue };
            if !self.0.iter().any(|known| Rc::ptr_eq(known, &other)) {
                self.0.push(Rc::clone(&other));
            }
            links.push(Link { devices, upstream: Some(other) });
            if missing.is_empty() {
                break;
            }
        }
        links.extend(missing.into_values().map(|devices| Link { devices, upstream: None }));
        Ok(links)
    }
}
