//! playdead under the name `docker` or `podman`, at the front of a service's PATH.
//!
//! It gives each `run` the options of the drill, and passes every other subcommand on. A `run` that cannot start goes
//! into a file that the drill reads, because a script may redirect its output.

use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Error, Result, anyhow};
use serde::{Deserialize, Serialize};

use super::calls::{EngineCall, Report};
use super::run_command::{RunCommand, find_subcommand};
use super::{EngineName, OPTIONS_VARIABLE, Placement};
use crate::cleanup::work::WorkDirectory;
use crate::error::Usage;

/// Has the [`Settings`] as JSON.
pub(crate) const SETTINGS_VARIABLE: &str = "PLAYDEAD_SHIM";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) placement: Placement,
    /// The engine that the `options` are for. `None` until a script has called one.
    pub(crate) engine: Option<EngineCall>,
    pub(crate) options: Vec<String>,
    pub(crate) reports: PathBuf,
}

/// Returns `None` if this process has not been started as an engine. Otherwise it returns only with an error.
pub(crate) fn run_as_engine() -> Option<Error> {
    let mut words = std::env::args_os();
    let engine = EngineName::of_program(words.next()?.to_str()?)?;
    let Err(error) = execute(engine, words.collect());
    Some(error)
}

fn execute(engine: EngineName, arguments: Vec<OsString>) -> Result<!> {
    let arguments = match std::env::var(SETTINGS_VARIABLE) {
        Ok(settings) => serde_json::from_str::<Settings>(&settings)?.adapt(engine, arguments)?,
        Err(_) => arguments,
    };

    // `docker` may be a script that calls `podman`, which must not get the options again.
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = std::env::split_paths(&path).filter(|directory| !WorkDirectory::is_for_shims(directory));
    let path = std::env::join_paths(directories)?;
    let error = Command::new(engine.program()).args(arguments).env("PATH", path).exec();
    Err(error).with_context(|| format!("cannot run {}", engine.program()))
}

impl Settings {
    fn adapt(&self, engine: EngineName, arguments: Vec<OsString>) -> Result<Vec<OsString>> {
        let words: Vec<_> = arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        let position = match find_subcommand(&words) {
            Some(position) if words[position] == "run" => position,
            _ => return Ok(arguments),
        };
        if arguments.iter().any(|word| word.to_str().is_none()) {
            return Err(self.report(&Report::Refused(format!("an argument of `{engine} run` is not UTF-8"))));
        }

        let supplied = std::env::var(OPTIONS_VARIABLE).unwrap_or_default();
        let run = match RunCommand::of_script(engine, &words, position, &supplied, self.placement) {
            Ok(run) => run,
            Err(Usage(problem)) => return Err(self.report(&Report::Refused(problem))),
        };
        let call = EngineCall { engine, words: run.engine_words.clone() };
        if self.engine.as_ref() != Some(&call) {
            return Err(self.report(&Report::Needs(call)));
        }
        Ok(run.with_options(&self.options).into_iter().skip(1).map(OsString::from).collect())
    }

    /// Returns the error for the script.
    fn report(&self, report: &Report) -> Error {
        match self.append(report) {
            Ok(()) => anyhow!("{report}"),
            Err(error) => anyhow!("{report}; cannot write {}: {error}", self.reports.display()),
        }
    }

    fn append(&self, report: &Report) -> Result<()> {
        let line = serde_json::to_string(report)? + "\n";
        Ok(File::options().append(true).open(&self.reports)?.write_all(line.as_bytes())?)
    }
}
