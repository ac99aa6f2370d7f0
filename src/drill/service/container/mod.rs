//! A service of `--etcd` or `--server` that is a container: COMMAND is `docker run` or `podman run`, or a script that calls one.
//!
//! The engine must be known before COMMAND starts, because its options depend on it. A drill of a plain process must not
//! depend on any engine.

mod calls;
mod escape;
mod run_command;
mod server;
mod shim;

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, bail};
use derive_more::Display;
use nix::unistd::User;
use serde::{Deserialize, Serialize};

pub(crate) use self::calls::{EngineCall, EngineCalls};
pub(crate) use self::escape::Escape;
pub(super) use self::escape::PlaceholderWatch;
use self::run_command::RunCommand;
pub(crate) use self::shim::run_as_engine;
pub(super) use self::shim::{SETTINGS_VARIABLE, Settings};
use crate::error::Usage;
use crate::linux::container::launch::LaunchEngine;

/// Gives a script the options for `docker run` or `podman run`.
pub(crate) const OPTIONS_VARIABLE: &str = "PLAYDEAD_CONTAINER_OPTIONS";
/// Its value if drill knows of no engine. With an empty one, the container would start outside the drill and outlive it.
pub(super) const OPTIONS_WITHOUT_ENGINE: &str = "--playdead-needs-an-engine";

/// Names the directory that the copies of `--leads` share.
pub(super) const SHARED_VARIABLE: &str = "PLAYDEAD_SHARED";

#[derive(Debug, Display, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[display("{}", self.program())]
pub(crate) enum EngineName {
    Docker,
    Podman,
}

impl EngineName {
    const ALL: [Self; 2] = [Self::Docker, Self::Podman];

    fn of_program(path: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|engine| Path::new(path).ends_with(engine.program()))
    }

    pub(crate) fn program(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
        }
    }
}

/// The value of `--engine`.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum EngineChoice {
    Docker,
    Podman,
    None,
}

impl EngineChoice {
    fn engine(self) -> Option<EngineName> {
        match self {
            Self::Docker => Some(EngineName::Docker),
            Self::Podman => Some(EngineName::Podman),
            Self::None => None,
        }
    }
}

/// What decides which of the engine's options can work.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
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

/// What drill knows about the containers of COMMAND or `--server`. The default is for a command that it does not watch.
#[derive(Default)]
pub(crate) struct Containers {
    /// `None` for a plain process, or for a script that has not called an engine yet.
    pub(crate) command: Option<ContainerCommand>,
    pub(crate) calls: Arc<EngineCalls>,
}

/// How COMMAND starts its container.
#[derive(Debug, Clone)]
pub(crate) enum ContainerCommand {
    Direct(RunCommand),
    Script(EngineCall),
}

/// A [`ContainerCommand`] whose engine has answered.
#[derive(Debug, Clone)]
pub(crate) struct ContainerService {
    pub(super) engine: LaunchEngine,
    pub(super) command: ContainerCommand,
}

pub(super) struct Commands {
    pub(super) first: String,
    /// Starts the same container again. `None` if each start creates a new one.
    pub(super) after_kill: Option<String>,
}

impl Containers {
    /// `seen` is the call that has ended the previous attempt of the drill.
    pub(crate) fn of_service(
        words: &[String],
        chosen: Option<EngineChoice>,
        seen: Option<EngineCall>,
        placement: Placement,
    ) -> Result<Self> {
        let containers = if let Some(run) = RunCommand::parse(words, placement)? {
            if chosen.is_some_and(|chosen| chosen.engine() != Some(run.engine)) {
                bail!(Usage(format!("COMMAND runs {}; remove --engine", run.engine)));
            }
            Self { command: Some(ContainerCommand::Direct(run)), calls: Arc::default() }
        } else {
            let engines = chosen.map_or(EngineName::ALL.to_vec(), |chosen| Vec::from_iter(chosen.engine()));
            let may_restart = seen.is_none() && !engines.is_empty();
            let calls = Arc::new(EngineCalls::with_shims(placement, engines, may_restart));
            let call = seen.or(chosen.and_then(EngineChoice::engine).map(EngineCall::of));
            Self { command: call.map(ContainerCommand::Script), calls }
        };
        if containers.engine() == Some(EngineName::Docker) && placement.has_target {
            bail!(Usage("Docker cannot start COMMAND in a target; remove either the target or COMMAND".into()));
        }
        Ok(containers)
    }

    pub(crate) fn engine(&self) -> Option<EngineName> {
        Some(self.command.as_ref()?.call().engine)
    }

    /// Why they may not be able to run side by side.
    pub(crate) fn obstacle_to_jobs(&self) -> Option<String> {
        match self.command.as_ref()? {
            ContainerCommand::Direct(run) => {
                Some(format!("the containers of several jobs would share the {}", run.shared_option.as_ref()?))
            }
            ContainerCommand::Script(_) => {
                Some("a script starts the container, so drill cannot foresee its name and volumes".into())
            }
        }
    }
}

impl ContainerCommand {
    pub(super) fn call(&self) -> EngineCall {
        match self {
            Self::Direct(run) if run.is_server => {
                EngineCall { engine: run.engine, words: shlex::split(&run.engine_words.join(" ")).unwrap_or_default() }
            }
            Self::Direct(run) => EngineCall { engine: run.engine, words: run.engine_words.clone() },
            Self::Script(call) => call.clone(),
        }
    }

    pub(crate) fn connect(self, user: Option<&User>) -> Result<ContainerService> {
        Ok(ContainerService { engine: LaunchEngine::detect(self.call().words, user)?, command: self })
    }
}

impl ContainerService {
    /// The shell commands with drill's `options`. `None` for a script, whose calls get them from a shim.
    pub(super) fn commands_with(&self, options: &[String], group: &str) -> Result<Option<Commands>> {
        let ContainerCommand::Direct(run) = &self.command else { return Ok(None) };
        if run.is_server {
            return server::commands(run, options, group).map(Some);
        }
        let first = shlex::try_join(run.with_options(options).iter().map(String::as_str))?;
        Ok(Some(Commands { first, after_kill: None }))
    }
}
