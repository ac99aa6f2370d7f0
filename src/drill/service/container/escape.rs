//! Recognizes the calls of an engine that have bypassed the shims, through sudo or an absolute path.

use super::run_command::find_subcommand;
use super::{EngineName, OPTIONS_VARIABLE, OPTIONS_WITHOUT_ENGINE};
use crate::cleanup::service::ServiceId;
use crate::id::ProcessId;
use crate::linux::container::launch::is_pointer_to_help;
use crate::linux::process;
use crate::linux::process::table::ProcessTable;

const OUTSIDE: &str = "has started a container outside the drill, which may still be running";

/// Reads the output of one command. An engine that rejects [`OPTIONS_WITHOUT_ENGINE`] names itself on a later line.
#[derive(Default)]
pub(crate) struct PlaceholderWatch {
    has_seen_placeholder: bool,
}

impl PlaceholderWatch {
    /// Returns the engine that has rejected the placeholder.
    pub(crate) fn read_line(&mut self, line: &str) -> Option<EngineName> {
        self.has_seen_placeholder |= line.contains(OPTIONS_WITHOUT_ENGINE);
        if !self.has_seen_placeholder || !is_pointer_to_help(line) {
            return None;
        }
        EngineName::ALL.into_iter().find(|engine| line.contains(engine.program()))
    }
}

/// A running call whose container is outside the drill.
pub(crate) enum Escape {
    WithoutOptions {
        engine: EngineName,
        subcommand: String,
    },
    /// A `run` of an engine that the drill does not use.
    OtherEngine(EngineName),
    RootsPodman,
}

impl Escape {
    /// `shell` is the first process of the service. Rootless Podman may have left the service's cgroup.
    pub(crate) fn find(service: &ServiceId, shell: ProcessId) -> Option<Self> {
        let mut pids = ProcessTable::default().with_descendants(&[shell], |_| false);
        pids.extend(service.cgroups().processes().unwrap_or_default());
        pids.into_iter().find_map(|pid| Self::of_process(service, pid))
    }

    fn of_process(service: &ServiceId, pid: ProcessId) -> Option<Self> {
        let words = process::strings(pid, "cmdline");
        let (program, arguments) = words.split_first()?;
        let engine = EngineName::of_program(program)?;
        if let Some(group) = &service.containers
            && group.is_named_by(pid)
        {
            return group.is_run_by_roots_podman(pid).then_some(Self::RootsPodman);
        }

        let subcommand = arguments[find_subcommand(arguments)?].clone();
        let is_podman = engine == EngineName::Podman;
        let is_other = service.containers.as_ref().is_some_and(|group| group.engine.is_podman != is_podman);
        match (engine, subcommand.as_str()) {
            (_, "run") if is_other => Some(Self::OtherEngine(engine)),
            (_, "run") | (EngineName::Docker, "start" | "compose") => Some(Self::WithoutOptions { engine, subcommand }),
            _ => None,
        }
    }

    /// The problem and its cure.
    pub(crate) fn for_service(&self) -> String {
        let cure = match self {
            Self::OtherEngine(engine) => format!("if that is the service, give drill --engine {engine}"),
            Self::WithoutOptions { engine, subcommand } if subcommand == "run" => {
                format!("call {engine} without sudo or a path, or write `{engine} run ${OPTIONS_VARIABLE} ...`")
            }
            Self::WithoutOptions { engine, .. } => format!("use `{engine} run`"),
            Self::RootsPodman => "remove sudo, and give drill --privileged".into(),
        };
        format!("{}; {cure}", self.problem())
    }

    /// The same for `--server`.
    pub(crate) fn for_server(&self) -> String {
        format!("{}; begin --server with `docker run` or `podman run`", self.problem())
    }

    fn problem(&self) -> String {
        match self {
            Self::WithoutOptions { engine, subcommand } => format!("`{engine} {subcommand}` {OUTSIDE}"),
            Self::OtherEngine(engine) => format!("`{engine} run` {OUTSIDE}"),
            Self::RootsPodman => {
                "`sudo podman run` has started the container with root's Podman instead of yours".into()
            }
        }
    }
}
