//! Lists containers with their configuration and state.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;
use std::io;
use std::process::Output;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::unistd::User;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::engine_proxy;
use super::{DOCKER_DNS, ENGINES, ONLY_USER, engine, is_here, is_not_found, reason, rootless};
use crate::id::ProcessId;
use crate::linux::process::environment::SYSTEM_PATH;
use crate::linux::process::privilege::sudo_user;
use crate::linux::process::tool::{ToolError, is_timeout};
use crate::linux::rights::is_started_for_other_user;

/// Docker or Podman, of one user.
#[derive(Debug, Clone, Default)]
pub(super) struct Engine {
    pub(super) program: &'static str,
    /// Set for the rootless engine of the user who called sudo.
    pub(super) user: Option<User>,
    /// Replaces PATH.
    pub(super) path: Option<&'static str>,
}

impl Engine {
    fn query(&self, arguments: &[&str]) -> Result<Output, ToolError> {
        engine_proxy::query(
            engine(self.program, self.user.as_ref()).envs(self.path.map(|path| ("PATH", path))).args(arguments),
        )
    }

    /// The containers that `ps` prints with these options, or the engine's error message.
    pub(super) fn list(&self, options: &[&str]) -> Result<Result<Vec<Details>, String>, ToolError> {
        let listed = self.query(&[&["ps", "-q", "--no-trunc"], options].concat())?;
        if !listed.status.success() {
            return Ok(Err(format!("{}: {}", self.program, reason(&listed.stderr))));
        }
        self.inspect(&String::from_utf8_lossy(&listed.stdout).lines().collect::<Vec<_>>()).map(Ok)
    }

    /// Omits containers that have been removed.
    pub(super) fn inspect(&self, names: &[&str]) -> Result<Vec<Details>, ToolError> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let output = self.query(&[&["inspect", "--type", "container", "--"], names].concat())?;
        if !output.status.success() && !is_not_found(&reason(&output.stderr)) {
            return Err(io::Error::other(reason(&output.stderr)).into());
        }
        let found: Vec<Details> = if output.stdout.is_empty() {
            Vec::new()
        } else {
            serde_json::from_slice(&output.stdout).map_err(io::Error::from)?
        };
        Ok(found.into_iter().map(|details| Details { engine: self.clone(), ..details }).collect())
    }
}

/// The parts of `inspect` that Docker and Podman have in common.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Details {
    #[serde(skip)]
    pub(super) engine: Engine,
    pub(super) id: String,
    name: String,
    #[serde(default, deserialize_with = "nullable")]
    path: String,
    #[serde(default, deserialize_with = "nullable")]
    args: Vec<String>,
    pub(super) state: ContainerState,
    config: Config,
    pub(super) host_config: HostConfig,
    #[serde(default, deserialize_with = "nullable")]
    pub(super) network_settings: NetworkSettings,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct ContainerState {
    pub(super) pid: ProcessId,
    pub(super) paused: bool,
    pub(super) started_at: String,
    exit_code: i64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Config {
    image: String,
    #[serde(deserialize_with = "nullable")]
    env: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "nullable")]
    exposed_ports: BTreeMap<String, Value>,
    /// In seconds. Negative for no limit.
    stop_timeout: Option<i64>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct HostConfig {
    pub(super) auto_remove: bool,
    network_mode: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct NetworkSettings {
    #[serde(deserialize_with = "nullable")]
    pub(super) ports: BTreeMap<String, Value>,
    /// The path of the network namespace.
    #[serde(deserialize_with = "nullable")]
    pub(super) sandbox_key: String,
}

/// The engines print an empty list or map as `null`.
fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

impl Details {
    pub(crate) fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    /// The name, or the ID where root's engine could have a container of the same name.
    pub(crate) fn reference(&self) -> &str {
        if self.engine.user.is_some() { &self.id } else { self.name() }
    }

    pub(crate) fn image(&self) -> &str {
        &self.config.image
    }

    /// The program and its arguments.
    pub(crate) fn command(&self) -> Vec<String> {
        std::iter::once(&self.path).chain(&self.args).cloned().collect()
    }

    /// The variables, as `NAME=VALUE`.
    pub(crate) fn environment(&self) -> &[String] {
        &self.config.env
    }

    /// The exposed and published TCP ports.
    pub(crate) fn ports(&self) -> Vec<u16> {
        let ports = self.config.exposed_ports.keys().chain(self.network_settings.ports.keys());
        ports.filter_map(|port| port.strip_suffix("/tcp")?.parse().ok()).collect()
    }

    /// The value of `com.docker.compose.NAME`, which Docker Compose and podman-compose set.
    pub(crate) fn compose_label(&self, name: &str) -> Option<&str> {
        self.config.labels.get(&format!("com.docker.compose.{name}")).map(String::as_str)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.state.pid != ProcessId::NONE
    }

    /// How long `stop` waits before it kills, if the container sets a limit.
    pub(super) fn stop_grace_period(&self) -> Option<Duration> {
        let seconds = u32::try_from(self.config.stop_timeout?).ok()?;
        Some(Duration::from_secs(seconds.into()))
    }

    /// Whether it has exited with code 0.
    pub(crate) fn has_succeeded(&self) -> bool {
        !self.is_running() && self.state.exit_code == 0
    }

    /// The name or ID of the container whose network namespace it uses.
    pub(crate) fn network_owner(&self) -> Option<&str> {
        self.host_config.network_mode.strip_prefix("container:")
    }

    pub(crate) fn has_own_network(&self) -> bool {
        self.network_owner().is_none() && self.host_config.network_mode != "host"
    }

    /// Its first process, if it runs on this host.
    pub(crate) fn pid(&self) -> Option<ProcessId> {
        Some(self.state.pid).filter(|pid| is_here(&self.id, *pid))
    }

    /// The ports on which TCP sockets in its network namespace listen, except for Docker's name server. `None` if that is
    /// unknown. This reads procfs, because entering the namespace would need privileges.
    pub(crate) fn listening_ports(&self) -> Option<BTreeSet<u16>> {
        const LISTEN: &str = "0A";
        let name_server = format!("{:08X}:", u32::from_ne_bytes(DOCKER_DNS.octets()));
        let read = |table: &str| fs::read_to_string(format!("/proc/{}/net/{table}", self.pid()?)).ok();
        let tables = read("tcp")? + &read("tcp6").unwrap_or_default();
        let port = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, local, _, LISTEN, ..] if !local.starts_with(&name_server) => {
                u16::from_str_radix(local.rsplit(':').next()?, 16).ok()
            }
            _ => None,
        };
        Some(tables.lines().filter_map(port).collect())
    }
}

/// The containers of all engines.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) containers: Vec<Details>,
    /// The programs that are installed.
    pub(super) engines: Vec<&'static str>,
    /// The error messages of the engines that could not be queried.
    pub(super) reasons: Vec<String>,
}

impl Listing {
    /// Runs `ps` with these options. Includes a rootless engine of the user who called sudo. Fails if an engine hangs,
    /// because it is likely to have containers.
    pub(super) fn read(options: &[&str], path: Option<&'static str>) -> Result<Self> {
        let mut listing = Self::default();
        let mut ids = HashSet::new();
        let caller = if ONLY_USER.get().is_none() { sudo_user()? } else { None };
        for user in std::iter::once(None).chain(caller.map(Some)) {
            for program in if user.is_some() { listing.engines.clone() } else { ENGINES.to_vec() } {
                let listed = match (Engine { program, user: user.clone(), path }).list(options) {
                    Err(error) if error.is_not_installed() => continue,
                    Err(hung @ ToolError::TimedOut(_)) => return Err(hung).context("cannot list containers"),
                    listed => listed.unwrap_or_else(|error| Err(format!("{program}: {error}"))),
                };
                if user.is_none() {
                    listing.engines.push(program);
                }
                match (listed, &user) {
                    // `docker` may be Podman under another name.
                    (Ok(found), _) => {
                        listing.containers.extend(found.into_iter().filter(|one| ids.insert(one.id.clone())));
                    }
                    (Err(reason), Some(user)) if rootless::has_no_engine(program, user, &reason) => {}
                    (Err(reason), Some(user)) => listing.reasons.push(format!("as user {}, {reason}", user.name)),
                    (Err(reason), None) => listing.reasons.push(reason),
                }
            }
        }
        Ok(listing)
    }
}

/// The running containers of the engines that can be queried. Fails only if an engine hangs.
pub(crate) fn running() -> Result<Vec<Details>> {
    // By default, Podman omits paused containers.
    let options = ["--filter", "status=running", "--filter", "status=paused"];
    // A sudoers rule for `status` or `heal` must not let its user choose the program through PATH.
    let path = is_started_for_other_user().then_some(SYSTEM_PATH);
    match Listing::read(&options, path) {
        Ok(listing) => Ok(listing.containers),
        Err(error) if is_timeout(&error) => Err(error),
        Err(_) => Ok(Vec::new()),
    }
}
