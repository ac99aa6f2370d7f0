//! Finds the process that passes the connections to a rootless container's published ports on from inside the container.

use std::path::Path;

use super::Details;
use crate::linux::netns::NetNs;
use crate::linux::process::table::ProcessTable;

/// The connections of both forwarders arrive on the container's loopback device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Forwarder {
    /// Connects from the container's address to that address, for every client.
    Rootlessport,
    /// Connects only for the clients of the host's loopback addresses.
    Pasta {
        /// Whether it may connect to the container's loopback address instead of its own.
        dials_loopback: bool,
    },
}

/// The forwarders that may belong to one namespace.
pub(crate) struct Forwarders {
    has_rootlessport: bool,
    /// The arguments of each pasta process. pasta itself stays outside the namespace.
    pastas: Vec<Vec<String>>,
}

impl Forwarders {
    /// Returns `None` if there are none. Does not query the engines.
    pub(crate) fn near(ns: &NetNs) -> Option<Self> {
        let id = ns.id().ok()?;
        let mut found = Self { has_rootlessport: false, pastas: Vec::new() };
        for (pid, arguments) in ProcessTable::default().command_lines() {
            match arguments.first().and_then(|program| Path::new(program).file_stem()?.to_str()) {
                Some("rootlessport-child") => {
                    found.has_rootlessport |= NetNs::id_at(&NetNs::path_of_pid(pid)).is_ok_and(|own| own == id);
                }
                Some("pasta") => found.pastas.push(arguments),
                _ => {}
            }
        }
        if !found.has_rootlessport && found.pastas.is_empty() {
            return None;
        }
        Some(found)
    }

    /// Selects the forwarder of the namespace, given its containers.
    pub(crate) fn select(&self, containers: &[Details]) -> Option<Forwarder> {
        if self.has_rootlessport {
            return Some(Forwarder::Rootlessport);
        }
        let paths = containers.iter().map(|one| &one.network_settings.sandbox_key).filter(|path| !path.is_empty());
        let arguments = self.pastas.iter().find(|arguments| paths.clone().any(|path| arguments.contains(path)))?;
        let has = |option: &str| arguments.iter().any(|argument| argument == option);
        // pasta dialed loopback until October 2024. Podman 5.3, which followed, is the first to pass `--map-guest-addr`.
        Some(Forwarder::Pasta { dials_loopback: has("--host-lo-to-ns-lo") || !has("--map-guest-addr") })
    }
}
