//! Looks up containers with the `docker` and `podman` commands.

mod compose;
mod control;
mod docker_proxy;
pub(crate) mod engine_proxy;
mod forwarder;
mod inspect;
pub(crate) mod launch;
pub mod pod;
mod ports;
mod rootless;
mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::{Mutex, OnceLock};

use anyhow::{Context, Error, Result, anyhow, bail};
use nix::unistd::{User, geteuid};
use serde::{Deserialize, Serialize};

pub(crate) use self::compose::of_project;
pub(crate) use self::control::{Control, control};
pub(crate) use self::docker_proxy::{Proxy, proxied_ports};
pub(crate) use self::forwarder::{Forwarder, Forwarders};
use self::inspect::Engine;
pub(crate) use self::inspect::{Details, running};
pub(crate) use self::ports::PublishedPort;
pub(crate) use self::storage::volatile_storage;
use super::netns::NetNs;
use crate::id::ProcessId;

use super::process::privilege::{Privilege, sudo_user};
use super::process::tool::ToolError;
use super::remedy;
use super::thread::lock;
use crate::error::{Missing, NotRunning, last_line};

/// Docker's name server listens here in the namespace of each container.
pub(crate) const DOCKER_DNS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

const ENGINES: [&str; 2] = ["docker", "podman"];

/// Variables that point an engine's command at an engine on another host.
const REMOTE_ENGINE: [&str; 4] = ["DOCKER_HOST", "DOCKER_CONTEXT", "CONTAINER_HOST", "CONTAINER_CONNECTION"];

static ONLY_USER: OnceLock<(User, EngineEnvironment)> = OnceLock::new();

/// The names by which this process has found containers.
static KNOWN_NAMES: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// The variables that select a container engine. sudo removes them.
#[derive(Serialize, Deserialize)]
pub struct EngineEnvironment(BTreeMap<String, String>);

impl EngineEnvironment {
    /// Reads them from the environment of this process.
    pub fn current() -> Self {
        Self(REMOTE_ENGINE.into_iter().filter_map(|key| Some((key.to_owned(), std::env::var(key).ok()?))).collect())
    }
}

/// From now on, `docker` and `podman` run as this user, who may control PATH. Only the first call has an effect.
pub fn query_only_as(user: User, mut environment: EngineEnvironment) {
    environment.0.retain(|key, _| REMOTE_ENGINE.contains(&key.as_str()));
    let _ = ONLY_USER.set((user, environment));
}

/// Returns the network namespace of a running Docker or Podman container, given its name or ID. Under sudo, this also
/// queries as the calling user, because only that user's rootless engine knows their containers.
///
/// # Errors
/// Fails if no engine is installed or accessible, one hangs, the name matches no running container or several, the engine is on
/// another host, or the namespace cannot be opened.
pub fn namespace(name: &str) -> Result<NetNs> {
    let container = find(name)?.only_one(name)?;
    container.check_is_here(name)?;
    NetNs::of_container(container.pid).with_context(|| format!("container {name:?}"))
}

fn find(name: &str) -> Result<Found> {
    let mut found = Found::default();
    found.ask_engines(None, name)?;
    if found.running.is_empty()
        && found.stopped.is_empty()
        && ONLY_USER.get().is_none()
        && let Some(user) = sudo_user()?
    {
        found.ask_engines(Some(&user), name)?;
    }
    Ok(found)
}

/// A container that an engine knows.
#[derive(Debug)]
struct Container {
    /// The engine's command and its user, for messages.
    engine: String,
    owner: Engine,
    id: String,
    name: String,
    /// The PID of its main process, in the engine's PID namespace.
    pid: ProcessId,
}

impl Container {
    fn check_is_here(&self, name: &str) -> Result<()> {
        let Self { engine, id, pid, .. } = self;
        if is_here(id, *pid) {
            return Ok(());
        }
        let variables = ONLY_USER.get().map_or_else(|| EngineEnvironment::current().0, |(_, sent)| sent.0.clone());
        let set: String = variables.iter().flat_map(|(key, value)| [" with ", key, "=", value]).collect();
        bail!(
            "container {name:?} ({engine}{set}, process {pid}) is on another host or in another PID \
             namespace; run playdead on the container engine's host"
        )
    }
}

/// A PID is meaningful only where the engine runs. A container's process has the container's ID in the paths of its
/// mounts or of its cgroup.
fn is_here(id: &str, pid: ProcessId) -> bool {
    let texts = ["mountinfo", "cgroup"].map(|file| fs::read_to_string(format!("/proc/{pid}/{file}")));
    texts.iter().flatten().any(|text| text.contains(id))
}

/// The containers that the engines report for a name.
#[derive(Default)]
struct Found {
    running: Vec<Container>,
    stopped: Vec<Container>,
    /// The programs that are installed.
    engines: Vec<&'static str>,
    /// Why the other engines have none.
    reasons: Vec<String>,
    /// Whether an engine could not be queried, so that the container may be running there.
    is_uncertain: bool,
}

impl Found {
    /// Queries the installed engines, as `user` if one is given.
    fn ask_engines(&mut self, user: Option<&User>, name: &str) -> Result<()> {
        // For the user, a missing program can look like a forbidden one, if PATH has a directory of root.
        for program in if user.is_some() { self.engines.clone() } else { ENGINES.to_vec() } {
            let engine = user.map_or(program.to_owned(), |user| format!("{program} as user {}", user.name));
            let output = match engine_proxy::query(inspect(program, user).args(["--", name])) {
                Ok(output) => output,
                Err(error) if error.is_not_installed() => continue,
                Err(hung @ ToolError::TimedOut(_)) => {
                    return Err(hung).with_context(|| format!("cannot look up container {name:?}"));
                }
                Err(error) => return Err(error).with_context(|| format!("cannot run {engine}")),
            };
            if user.is_none() {
                self.engines.push(program);
            }
            let answer = String::from_utf8_lossy(&output.stdout);
            match parse_inspect(&answer) {
                // `docker` may be Podman under another name, or may use Podman's socket.
                Some((_, id, _)) if self.running.iter().chain(&self.stopped).any(|known| known.id == id) => {}
                Some((pid, id, container_name)) => {
                    let owner = Engine { program, user: user.cloned(), path: None };
                    let list = if pid == ProcessId::NONE { &mut self.stopped } else { &mut self.running };
                    list.push(Container { engine, owner, id: id.to_owned(), name: container_name.to_owned(), pid });
                }
                _ => {
                    let reason = reason(&output.stderr);
                    if user.is_some_and(|user| rootless::has_no_engine(program, user, &reason)) {
                        continue;
                    }
                    self.is_uncertain |= !is_not_found(&reason);
                    self.reasons.push(format!("{engine}: {reason}"));
                }
            }
        }
        self.prefer_name_to_id(name);
        Ok(())
    }

    /// The engines also match ID prefixes, and a name such as `db` is one. Once a container has had the name, it must
    /// not lead to an unrelated container, even after the named one is removed.
    fn prefer_name_to_id(&mut self, name: &str) {
        let mut known_names = lock(&KNOWN_NAMES);
        if self.running.iter().chain(&self.stopped).any(|container| container.name == name) {
            known_names.insert(name.to_owned());
        }
        if known_names.contains(name) {
            for list in [&mut self.running, &mut self.stopped] {
                let by_id = list.extract_if(.., |container| container.name != name);
                self.reasons.extend(
                    by_id.map(|container| format!("{}: matches only another container's ID", container.engine)),
                );
            }
        }
    }

    /// The engine and the ID. A running container must be on this host.
    fn running_or_stopped(mut self, name: &str) -> Result<(Engine, String)> {
        if self.running.is_empty() {
            self.running = std::mem::take(&mut self.stopped);
        }
        let container = self.only_one(name)?;
        if container.pid != ProcessId::NONE {
            container.check_is_here(name)?;
        }
        Ok((container.owner, container.id))
    }

    fn only_one(mut self, name: &str) -> Result<Container> {
        match (self.running.pop(), self.running.pop()) {
            (Some(only), None) => Ok(only),
            (Some(one), Some(other)) => {
                let [one, other] = [one, other].map(|one| format!("{:.12} ({})", one.id, one.engine));
                bail!("container name {name:?} is ambiguous; use the ID {other} or {one}")
            }
            (None, _) if !self.stopped.is_empty() => {
                bail!(NotRunning { text: format!("container {name:?} is not running"), exists: true })
            }
            (None, _) => Err(none_found(name, &self)),
        }
    }
}

/// The engines use the same exit code for an unknown name and for an unreachable daemon.
fn is_not_found(message: &str) -> bool {
    ["no such container", "no such object"].iter().any(|text| message.to_lowercase().contains(text))
}

fn is_denied(message: &str) -> bool {
    message.contains("permission denied")
}

fn none_found(name: &str, found: &Found) -> Error {
    let reasons = &found.reasons.join("; ");
    if let Err(error) = no_engine(&format!("container {name:?}"), !found.engines.is_empty(), reasons) {
        return error;
    }
    let hint = if geteuid().is_root() && ONLY_USER.get().is_none() {
        "; other users' rootless containers are not visible to root"
    } else {
        ""
    };
    let text = format!("no running container named {name:?} ({reasons}{hint})");
    if found.is_uncertain { anyhow!(text) } else { NotRunning::not_found(text).into() }
}

/// Fails if no engine is installed, or if access to one was denied.
fn no_engine(what: &str, has_engine: bool, reasons: &str) -> Result<()> {
    if !has_engine {
        bail!(Missing::new(format!("cannot find {what}: neither docker nor podman is installed")));
    }
    if !is_denied(reasons) {
        return Ok(());
    }
    match ONLY_USER.get() {
        Some((user, _)) if !engine_proxy::is_set() => bail!(Missing::new(format!(
            "cannot look up {what}: a session queries the engine as user {}; give that user access ({reasons})",
            user.name
        ))),
        None if !remedy::can_sudo_help() => bail!(Missing::new(format!("cannot look up {what} ({reasons})"))),
        _ => bail!(Missing::new(format!("cannot look up {what}")).use_sudo_with(&format!(" ({reasons})"))),
    }
}

/// The command that prints a container's PID, ID and name.
fn inspect(program: &str, user: Option<&User>) -> Command {
    let mut command = engine(program, user);
    command.args(["inspect", "--type", "container", "--format", "{{.State.Pid}} {{.Id}} {{.Name}}"]);
    command
}

/// Parses the output of [`inspect`]. Docker prints a slash before the name.
fn parse_inspect(output: &str) -> Option<(ProcessId, &str, &str)> {
    let mut fields = output.split_whitespace();
    Some((fields.next()?.parse().ok()?, fields.next()?, fields.next().unwrap_or_default().trim_start_matches('/')))
}

fn engine(program: &str, user: Option<&User>) -> Command {
    let mut command = Command::new(program);
    // Error messages are matched in English (`permission denied`).
    command.env("LC_ALL", "C");
    let only_user = ONLY_USER.get().map(|(user, environment)| {
        command.envs(&environment.0);
        user
    });
    if let Some(user) = only_user.or(user) {
        // The user may have no access to root's working directory.
        Privilege::Dropped(Some(user.clone())).apply(command.current_dir("/"));
        command.env("XDG_RUNTIME_DIR", rootless::runtime_directory(user));
    }
    command
}

/// Takes the last line, because Podman prints unrelated warnings first.
fn reason(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let line = last_line(&text).trim_start_matches("Error: ");
    if line.is_empty() { "no error message" } else { line }.to_owned()
}
