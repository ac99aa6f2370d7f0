//! Puts containers into a network namespace that the engine has not created.
//!
//! Podman has no daemon, so its "host" network is the namespace in which `podman run` is called.
//!
//! Docker can join only another container. So an *anchor* container enters the namespace and sleeps there. Its image is
//! empty and its programs are this host's, because nothing may be pulled, and the user's image may have no tools.

use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::ContainerGroup;
use crate::id::ProcessId;
use crate::linux::netns::NetNs;
use crate::linux::process::child::poll_until;

/// The directories with `nsenter`, `sleep` and their libraries.
const HOST_DIRECTORIES: [&str; 4] = ["/usr", "/bin", "/lib", "/lib64"];
const ANCHOR_OPTIONS: [&str; 6] = [
    "--detach",
    "--network=none",
    "--cap-drop=ALL",
    "--cap-add=SYS_ADMIN",
    "--security-opt=apparmor=unconfined",
    // SELinux would deny it the host's programs, whose labels must stay.
    "--security-opt=label=disable",
];
const ANCHOR_COMMAND: [&str; 4] = ["nsenter", "--net=/netns", "sleep", "infinity"];
const ENTER_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Network {
    /// As `ip netns` names it.
    pub(crate) netns: String,
    pub(crate) own_name: String,
    /// The entries for `/etc/hosts`.
    pub(crate) hosts: Vec<(IpAddr, String)>,
}

impl Network {
    fn name_options(&self) -> Vec<String> {
        let mut options = vec![format!("--hostname={}", self.own_name)];
        for (address, name) in &self.hosts {
            options.push(format!("--add-host={name}:{address}"));
        }
        options
    }
}

impl ContainerGroup {
    /// Returns the options that give a container this network and its names.
    pub(super) fn join(&self, network: Option<&Network>) -> Result<Vec<String>> {
        let on_host = vec!["--network=host".into()];
        match network {
            None => Ok(on_host),
            Some(network) if self.engine.is_podman => Ok([on_host, network.name_options()].concat()),
            Some(network) => {
                self.start_anchor(network)
                    .context("cannot connect Docker to the lab; its daemon must see this host's files and processes")?;
                Ok(vec![format!("--network=container:{}", self.name)])
            }
        }
    }

    fn start_anchor(&self, network: &Network) -> Result<()> {
        self.engine.import_empty_image(&self.name)?;

        let namespace = NetNs::path_of_name(&network.netns)?;
        let mut run = vec!["run".into(), format!("--name={}", self.name)];
        run.extend(self.basic_options());
        run.extend(ANCHOR_OPTIONS.map(String::from));
        run.extend(network.name_options());
        run.push(format!("--mount=type=bind,source={},target=/netns", namespace.display()));
        for directory in HOST_DIRECTORIES.into_iter().filter(|directory| Path::new(directory).exists()) {
            run.push(format!("--mount=type=bind,source={directory},target={directory},readonly"));
        }
        run.push(self.name.clone());
        run.extend(ANCHOR_COMMAND.map(String::from));
        self.engine.run(&run)?;

        let pid = self.engine.run(&["inspect", "--type=container", "--format={{.State.Pid}}", &self.name])?;
        let anchor_namespace = NetNs::path_of_pid(ProcessId(pid.parse()?));
        let wanted = NetNs::id_at(&namespace)?;
        let has_entered = || NetNs::id_at(&anchor_namespace).is_ok_and(|id| id == wanted);
        poll_until(Instant::now() + ENTER_TIMEOUT, || has_entered() || !anchor_namespace.exists());
        ensure!(has_entered(), "drill's helper container has not entered the lab's network");
        Ok(())
    }

    pub(super) fn remove_anchor_image(&self) -> Result<()> {
        if !self.engine.is_podman && !self.engine.run(&["images", "--quiet", &self.name])?.is_empty() {
            self.engine.run(&["rmi", &self.name])?;
        }
        Ok(())
    }
}
