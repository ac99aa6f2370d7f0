//! Containers, known by their engine's own command.

use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use anyhow::{Context, Error, Result, anyhow, bail};
use nix::unistd::{User, geteuid};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::engine_proxy;
use super::netns::NetNs;

use super::privilege::{Privilege, sudo_user};
use crate::error::{Missing, NotRunning, last_line};

/// Variables that make an engine's command ask an engine on another machine.
const REMOTE_ENGINE: [&str; 4] = ["DOCKER_HOST", "DOCKER_CONTEXT", "CONTAINER_HOST", "CONTAINER_CONNECTION"];

static ONLY_USER: OnceLock<(User, EngineEnvironment)> = OnceLock::new();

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

/// The network namespace of a running Docker or Podman container, by its name or id. Root by sudo also finds those of
/// the user who called sudo: a rootless engine knows its own user's containers only, and root's knows none of them.
///
/// # Errors
/// When no engine is installed or may be asked, none runs a container of that name, several do, the engine is not of
/// this machine, or the namespace cannot be opened.
pub fn namespace(name: &str) -> Result<NetNs> {
    let mut found = Found::default();
    found.ask_engines(None, name)?;
    if found.running.is_empty()
        && !found.is_stopped
        && ONLY_USER.get().is_none()
        && let Some(user) = sudo_user()?
    {
        found.ask_engines(Some(&user), name)?;
    }
    let container = found.only_one(name)?;
    container.check_is_here(name)?;
    NetNs::of_container(container.pid).with_context(|| format!("container {name:?}"))
}

/// A container of a Docker Compose project.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Service {
    /// What the project calls it.
    pub service: String,
    /// Which of several of the same service it is, as the project counts them.
    pub number: String,
    /// The container's name, or its id where another user's engine could know the name, too.
    pub container: String,
    /// The program that it starts.
    pub program: String,
    /// The ports that it exposes, as `2379/tcp`.
    pub ports: Vec<String>,
    /// The arguments of the program.
    pub arguments: Vec<String>,
    /// Whether it has exited with code 0.
    pub has_succeeded: bool,
    is_running: bool,
    project: String,
}

/// The running and stopped containers of the Docker Compose project in a directory, by the labels that `docker compose` and
/// `podman-compose` set; also of a rootless engine of the user who called sudo.
///
/// # Errors
/// When there are none.
pub fn of_compose(directory: &Path) -> Result<Vec<Service>> {
    let (mut services, mut known, mut reasons) = (Vec::new(), HashSet::new(), Vec::new());
    let mut has_engine = false;
    for user in std::iter::once(None).chain(sudo_user()?.map(Some)) {
        for program in ["docker", "podman"] {
            let ask = |words: &[&str]| engine_proxy::output(engine(program, user.as_ref()).args(words));
            let Ok(listed) = ask(&["ps", "-aq", "--no-trunc", "--filter", &format!("label={COMPOSE}.service")]) else {
                continue;
            };
            has_engine = true;
            if !listed.status.success() {
                reasons.push(format!("{program}: {}", reason(&listed.stderr)));
            }
            let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
            // Docker's command may be Podman's under another name.
            let ids: Vec<_> = listed.lines().filter(|id| known.insert((*id).to_owned())).collect();
            if ids.is_empty() {
                continue;
            }
            let inspected = ask(&[&["inspect", "--type", "container"], &*ids].concat())?;
            let containers: Vec<Value> = serde_json::from_slice(&inspected.stdout).unwrap_or_default();
            services.extend(containers.iter().filter_map(|one| service(one, directory, user.is_some())));
        }
    }
    if services.is_empty() {
        let (project, reasons) = (format!("a Docker Compose project in {}", directory.display()), reasons.join("; "));
        no_engine(&project, has_engine, &reasons)?;
        let reasons = if reasons.is_empty() { reasons } else { format!(" ({reasons})") };
        bail!("no running services found for {project}; run `docker compose up` in that directory{reasons}");
    }
    // The directory may also have stopped containers of earlier projects with other names.
    let running: HashSet<_> = services.iter().filter(|one| one.is_running).map(|one| one.project.clone()).collect();
    services.retain(|one| running.is_empty() || running.contains(&one.project));
    services.sort();
    Ok(services)
}

const COMPOSE: &str = "com.docker.compose";

/// What `inspect` says of a container, if it is one of that directory, and not of `docker compose run`.
fn service(container: &Value, directory: &Path, is_of_user: bool) -> Option<Service> {
    let label = |name| container["Config"]["Labels"][format!("{COMPOSE}.{name}")].as_str();
    // It stands there as the shell had it, with links.
    let is_here = Path::new(label("project.working_dir")?).canonicalize().ok()? == directory;
    let is_once = label("oneoff").is_some_and(|once| once.eq_ignore_ascii_case("true"));
    let name = container[if is_of_user { "Id" } else { "Name" }].as_str()?.trim_start_matches('/').to_owned();
    let exposed = [&container["Config"]["ExposedPorts"], &container["NetworkSettings"]["Ports"]];
    let ports = exposed.into_iter().filter_map(Value::as_object).flat_map(|ports| ports.keys().cloned()).collect();
    (is_here && !is_once).then_some(Service {
        service: label("service")?.to_owned(),
        number: label("container-number").unwrap_or("1").to_owned(),
        container: name,
        program: container["Path"].as_str().unwrap_or_default().to_owned(),
        ports,
        arguments: serde_json::from_value(container["Args"].clone()).unwrap_or_default(),
        has_succeeded: container["State"]["Pid"] == 0 && container["State"]["ExitCode"] == 0,
        is_running: container["State"]["Pid"] != 0,
        project: label("project").unwrap_or_default().to_owned(),
    })
}

/// A running container.
#[derive(Debug)]
struct Container {
    /// The command of its engine, and whose engine that is.
    engine: String,
    id: String,
    /// Its first process, as the engine counts processes.
    pid: u32,
}

impl Container {
    /// The id of a process means something only where the engine runs. That it is the container's is known by what the
    /// engine mounts there (a hosts file, say) or by its control group: the container's id is in their paths.
    fn check_is_here(&self, name: &str) -> Result<()> {
        let Self { engine, id, pid } = self;
        let texts = ["mountinfo", "cgroup"].map(|file| fs::read_to_string(format!("/proc/{pid}/{file}")));
        if texts.iter().flatten().any(|text| text.contains(id)) {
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

/// What the engines know of a name.
#[derive(Default)]
struct Found {
    running: Vec<Container>,
    is_stopped: bool,
    /// Why the other engines have none.
    reasons: Vec<String>,
    /// Whether an engine could not be queried, so that the container may be running there.
    is_uncertain: bool,
}

impl Found {
    /// Asks the engines that are installed, as the user if one is given.
    fn ask_engines(&mut self, user: Option<&User>, name: &str) -> Result<()> {
        for program in ["docker", "podman"] {
            let engine = user.map_or(program.to_owned(), |user| format!("{program} as user {}", user.name));
            let output = match engine_proxy::output(inspect(program, user).args(["--", name])) {
                Ok(output) => output,
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => return Err(error).with_context(|| format!("cannot run {engine}")),
            };
            let answer = String::from_utf8_lossy(&output.stdout);
            match answer.trim().split_once(' ').map(|(pid, id)| (pid.parse(), id)) {
                Some((Ok(0), _)) => self.is_stopped = true,
                // Docker's command may be Podman's under another name, or ask Podman's socket.
                Some((Ok(_), id)) if self.running.iter().any(|known| known.id == id) => {}
                Some((Ok(pid), id)) => self.running.push(Container { engine, id: id.to_owned(), pid }),
                _ => {
                    // The engines use the same exit code for an unknown name and for an unreachable daemon.
                    let reason = reason(&output.stderr);
                    let not_found = ["no such container", "no such object"];
                    self.is_uncertain |= !not_found.iter().any(|text| reason.to_lowercase().contains(text));
                    self.reasons.push(format!("{engine}: {reason}"));
                }
            }
        }
        Ok(())
    }

    fn only_one(mut self, name: &str) -> Result<Container> {
        match (self.running.pop(), self.running.pop()) {
            (Some(only), None) => Ok(only),
            (Some(one), Some(other)) => {
                let [one, other] = [one, other].map(|one| format!("{:.12} ({})", one.id, one.engine));
                bail!("container name {name:?} is ambiguous; use the ID {other} or {one}")
            }
            (None, _) if self.is_stopped => {
                bail!(NotRunning { text: format!("container {name:?} is not running"), exists: true })
            }
            (None, _) => Err(none_found(name, &self)),
        }
    }
}

fn none_found(name: &str, found: &Found) -> Error {
    let reasons = &found.reasons.join("; ");
    if let Err(error) = no_engine(&format!("container {name:?}"), !reasons.is_empty(), reasons) {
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

/// Errors: it cannot be looked for.
fn no_engine(what: &str, has_engine: bool, reasons: &str) -> Result<()> {
    if !has_engine {
        bail!(Missing(format!("cannot find {what}: neither docker nor podman is installed")));
    }
    if reasons.contains("permission denied") {
        bail!(Missing(format!("cannot look up {what}; use sudo ({reasons})")));
    }
    Ok(())
}

/// The command that prints the process and the id of a container.
fn inspect(program: &str, user: Option<&User>) -> Command {
    let mut command = engine(program, user);
    command.args(["inspect", "--type", "container", "--format", "{{.State.Pid}} {{.Id}}"]);
    command
}

fn engine(program: &str, user: Option<&User>) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null());
    // What it says is read in one case (`permission denied`).
    command.env("LC_ALL", "C");
    let only_user = ONLY_USER.get().map(|(user, environment)| {
        command.envs(&environment.0);
        user
    });
    if let Some(user) = only_user.or(user) {
        // The user may not be allowed to be where root is.
        Privilege::Dropped(Some(user.clone())).apply(command.current_dir("/"));
        command.env("XDG_RUNTIME_DIR", format!("/run/user/{}", user.uid));
    }
    command
}

/// Podman warns of other things first.
fn reason(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let line = last_line(&text).trim_start_matches("Error: ");
    if line.is_empty() { "no error message" } else { line }.to_owned()
}
