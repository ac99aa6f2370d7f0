//! A service of `--etcd` or `--server` that is a container: COMMAND is `docker run` or `podman run`, or a script that calls one.
//!
//! The engine must be known before COMMAND starts, because its options depend on it. A drill of a plain process must not
//! call any engine.

mod run_command;
mod script;
mod server;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, bail};
use nix::unistd::User;

use self::run_command::RunCommand;
use crate::cleanup::work::WorkDirectory;
use crate::error::Usage;
use crate::linux::container::launch::LaunchEngine;
use crate::linux::process::environment;

/// Gives a script the options for `docker run` or `podman run`.
pub(crate) const OPTIONS_VARIABLE: &str = "PLAYDEAD_CONTAINER_OPTIONS";
/// Its value if drill knows of no engine. With an empty one, the container would start outside the drill and outlive it.
pub(crate) const OPTIONS_WITHOUT_ENGINE: &str = "--playdead-needs-an-engine";

/// Names the directory that the copies of `--leads` share.
pub(super) const SHARED_VARIABLE: &str = "PLAYDEAD_SHARED";

const TLS_FILE_VARIABLES: [&str; 3] = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"];
const LOGIN_VARIABLES: [&str; 2] = ["ETCDCTL_USER", "ETCDCTL_PASSWORD"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum EngineName {
    Docker,
    Podman,
}

impl EngineName {
    fn of_program(path: &str) -> Option<Self> {
        [Self::Docker, Self::Podman].into_iter().find(|engine| Path::new(path).ends_with(engine.program()))
    }

    fn program(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
        }
    }
}

/// What decides which of the engine's options can work.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(crate) struct Placement {
    pub(crate) has_private_lab: bool,
    /// Whether COMMAND runs in a namespace that the user has named.
    pub(crate) has_target: bool,
    /// The value of `--jobs`.
    pub(crate) jobs: Option<usize>,
    /// How many copies of the service a round can have.
    pub(crate) copies: usize,
    /// Whether any line on stdout is a success.
    pub(crate) is_judged_by_stream: bool,
    /// Whether the container is that of `--server`. Its words are then still quoted for the shell.
    pub(crate) is_server: bool,
}

/// How COMMAND starts its container.
#[derive(Debug, Clone)]
pub(crate) struct ContainerCommand {
    pub(crate) engine: EngineName,
    /// `None` for a script.
    run: Option<RunCommand>,
}

/// A [`ContainerCommand`] whose engine has answered.
#[derive(Debug, Clone)]
pub(crate) struct ContainerService {
    pub(super) engine: LaunchEngine,
    run: Option<RunCommand>,
}

pub(super) struct Commands {
    pub(super) first: String,
    /// Starts the same container again. `None` if each start creates a new one.
    pub(super) after_kill: Option<String>,
}

impl ContainerCommand {
    /// `None` for a plain process. `chosen` is the value of `--engine`.
    pub(crate) fn find(command: &[String], chosen: Option<EngineName>, placement: Placement) -> Result<Option<Self>> {
        let run = RunCommand::parse(command, placement)?;
        let engine = match (&run, chosen) {
            (Some(run), Some(chosen)) if run.engine != chosen => {
                bail!(Usage(format!("COMMAND runs {}; remove --engine", run.engine.program())))
            }
            (Some(run), _) => Some(run.engine),
            (None, Some(chosen)) => Some(chosen),
            (None, None) => script::find_engine(&script::read(command)?)?,
        };
        if engine == Some(EngineName::Docker) && placement.has_target {
            bail!(Usage("Docker cannot start COMMAND in a target; remove either the target or COMMAND".into()));
        }
        Ok(engine.map(|engine| Self { engine, run }))
    }

    /// Why its containers may not be able to run side by side.
    pub(crate) fn obstacle_to_jobs(&self) -> Option<String> {
        match &self.run {
            Some(run) => {
                Some(format!("the containers of several jobs would share the {}", run.shared_option.as_ref()?))
            }
            None => Some("a script starts the container, so drill cannot see its name and volumes".into()),
        }
    }

    pub(crate) fn connect(self, user: Option<&User>) -> Result<ContainerService> {
        let words = match &self.run {
            Some(run) if run.is_server => shlex::split(&run.engine_words.join(" ")).unwrap_or_default(),
            Some(run) => run.engine_words.clone(),
            None => vec![self.engine.program().into()],
        };
        Ok(ContainerService { engine: LaunchEngine::detect(words, user)?, run: self.run })
    }
}

impl ContainerService {
    /// The shell commands with drill's `options`. `None` for a script, which reads them from [`OPTIONS_VARIABLE`].
    pub(super) fn commands_with(&self, options: &[String], group: &str) -> Result<Option<Commands>> {
        if let Some(run) = &self.run {
            if run.is_server {
                return server::commands(run, options, group).map(Some);
            }
            let first = shlex::try_join(run.with_options(options).iter().map(String::as_str))?;
            return Ok(Some(Commands { first, after_kill: None }));
        }
        if let Some(option) = options.iter().find(|option| option.contains(char::is_whitespace)) {
            bail!(Usage(format!("${OPTIONS_VARIABLE} cannot hold {option:?}; use a path without spaces")));
        }
        Ok(None)
    }
}

/// The options that give a container drill's `variables` and the files that they name. The engine takes the values from
/// its own environment, so no password is on its command line.
pub(super) fn sharing_options(variables: &BTreeMap<String, String>) -> Vec<String> {
    let mut variables = variables.clone();
    for name in TLS_FILE_VARIABLES.into_iter().chain(LOGIN_VARIABLES) {
        if let Some(inherited) = environment::original(name) {
            variables.entry(name.into()).or_insert(inherited);
        }
    }

    let mut options = Vec::new();
    for (name, value) in &variables {
        options.push(format!("--env={name}"));
        if name == WorkDirectory::VARIABLE || name == SHARED_VARIABLE {
            options.push(format!("--volume={value}:{value}"));
        } else if TLS_FILE_VARIABLES.contains(&name.as_str()) && value.starts_with('/') {
            options.push(format!("--volume={value}:{value}:ro"));
        }
    }
    // One file can hold both the certificate and its key.
    options.sort();
    options.dedup();
    options
}
