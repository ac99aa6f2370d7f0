//! Learns that a script calls a container engine for which the drill is not prepared.
//!
//! The engine decides the privileges, the cgroups and the work directory, and all of those must exist before the script
//! starts. So the first such call ends the drill, which then starts again with that engine.

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt, fchown, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};

use anyhow::{Context, Result, bail};
use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::server::IN_SCRIPT;
use super::{EngineName, OPTIONS_VARIABLE, Placement};
use crate::cleanup::guard::Guard;
use crate::cleanup::work::{WorkDirectory, create_guarded};
use crate::error::Usage;
use crate::linux::process::privilege::Privilege;
use crate::linux::thread::lock;

const REPORTS: &str = "reports";
const MAX_REPORT_BYTES: usize = 1 << 14;

/// How a script calls its engine.
#[derive(Debug, Display, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[display("{}", words.join(" "))]
pub(crate) struct EngineCall {
    pub(super) engine: EngineName,
    /// The program and its global options.
    pub(super) words: Vec<String>,
}

/// Why a `run` has not started its container.
#[derive(Debug, Display, Clone, Serialize, Deserialize)]
pub(super) enum Report {
    #[display("COMMAND starts a container with `{_0}`")]
    Needs(EngineCall),
    #[display("{_0}")]
    Refused(String),
}

/// All copies of a service share one value, and so do those of a server.
#[derive(Default)]
pub(crate) struct EngineCalls {
    /// `None` if the commands get no shims.
    pub(crate) placement: Option<Placement>,
    /// The engines that get a shim, if they are installed.
    engines: Vec<EngineName>,
    /// Whether the drill may start again with another engine.
    may_restart: bool,
    first: OnceLock<Report>,
    /// `None` until a service needs it.
    directory: Mutex<Option<Directory>>,
}

/// Only playdead's own user can change its entries. The guard removes it.
struct Directory {
    path: PathBuf,
    reports: File,
}

/// What a command needs to call the shims.
pub(crate) struct Shims {
    /// The value of its PATH.
    pub(crate) path: String,
    pub(crate) reports: PathBuf,
}

impl EngineCall {
    pub(super) fn of(engine: EngineName) -> Self {
        Self { engine, words: vec![engine.program().into()] }
    }
}

impl EngineCalls {
    pub(super) fn with_shims(placement: Placement, engines: Vec<EngineName>, may_restart: bool) -> Self {
        Self { placement: Some(placement), engines, may_restart, ..Self::default() }
    }

    /// The engine with which the drill must start again.
    pub(crate) fn needed(&self) -> Option<&EngineCall> {
        match self.first.get()? {
            Report::Needs(call) if self.may_restart => Some(call),
            Report::Needs(_) | Report::Refused(_) => None,
        }
    }

    /// Whether the user has given `--engine none`.
    pub(crate) fn are_ignored(&self) -> bool {
        self.placement.is_some() && self.engines.is_empty()
    }

    pub(crate) fn report_bypassed_call(&self, engine: EngineName) {
        self.first.get_or_init(|| Report::Needs(EngineCall::of(engine)));
    }

    /// Fails once any call has not started its container.
    pub(crate) fn check(&self) -> Result<()> {
        if let Some(report) = self.read_report()? {
            self.first.get_or_init(|| report);
        }
        let Some(report) = self.first.get() else { return Ok(()) };
        if self.placement.is_some_and(|placement| placement.is_server) {
            bail!(Usage(IN_SCRIPT.into()));
        }
        match report {
            Report::Needs(_) if self.are_ignored() => {
                bail!(Usage(format!("with --engine none, ${OPTIONS_VARIABLE} has no options; remove one of them")))
            }
            Report::Needs(_) => bail!(Usage(format!(
                "{report}, for which drill is not prepared; name the service's engine with --engine and give each \
                 `run` the same global options, or add --engine none"
            ))),
            Report::Refused(problem) => {
                bail!(Usage(format!("{problem}; if that container is not the service, add --engine none")))
            }
        }
    }

    fn read_report(&self) -> Result<Option<Report>> {
        let Some(directory) = &*lock(&self.directory) else { return Ok(None) };
        let mut bytes = [0; MAX_REPORT_BYTES];
        let length = directory.reports.read_at(&mut bytes, 0)?;
        Ok(serde_json::Deserializer::from_slice(&bytes[..length]).into_iter().next().and_then(Result::ok))
    }

    /// Returns `None` if `path`, the PATH of the commands, has no engine. A script may test which one is installed.
    pub(crate) fn install_shims(&self, path: &str, guard: &Guard, privilege: &Privilege) -> Result<Option<Shims>> {
        let mut engines = self.engines.clone();
        engines.retain(|engine| which::which_in(engine.program(), Some(path), ".").is_ok());
        if engines.is_empty() {
            return Ok(None);
        }

        let directory = self.directory(guard, privilege)?;
        for engine in engines {
            // A link also works in a directory that is mounted with noexec.
            match symlink(std::env::current_exe()?, directory.join(engine.program())) {
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                linked => linked.with_context(|| format!("cannot write to {}", directory.display()))?,
            }
        }
        Ok(Some(Shims { path: format!("{}:{path}", directory.display()), reports: directory.join(REPORTS) }))
    }

    /// Creates a file that only the user of the commands can read.
    pub(crate) fn write(&self, name: &str, text: &str, guard: &Guard, privilege: &Privilege) -> Result<PathBuf> {
        let path = self.directory(guard, privilege)?.join(name);
        let mut file = create_private(&path, privilege)?;
        file.write_all(text.as_bytes()).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }

    fn directory(&self, guard: &Guard, privilege: &Privilege) -> Result<PathBuf> {
        let directory = &mut *lock(&self.directory);
        if let Some(existing) = directory {
            return Ok(existing.path.clone());
        }

        let path = WorkDirectory::choose_for_shims()?;
        create_guarded(&path, guard)?;
        fs::set_permissions(&path, Permissions::from_mode(0o755))?;
        let reports = create_private(&path.join(REPORTS), privilege)?;
        *directory = Some(Directory { path: path.clone(), reports });
        Ok(path)
    }
}

fn create_private(path: &Path, privilege: &Privilege) -> Result<File> {
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(path);
    let file = file.with_context(|| format!("cannot create {}", path.display()))?;
    if let Some(user) = privilege.user() {
        fchown(&file, Some(user.uid.as_raw()), None)?;
    }
    Ok(file)
}
