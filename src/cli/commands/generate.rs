//! `playdead generate`: builds man pages and shell completions from the clap definitions.

use crate::cli::args::{Cli, Generate};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::CommandFactory;

use crate::cli::out;

pub(in crate::cli) fn run(what: &Generate) -> Result<ExitCode> {
    let mut command = Cli::command();
    match what {
        Generate::Man { dir: None } => {
            let mut page = Vec::new();
            clap_mangen::Man::new(command).render(&mut page)?;
            out::print(&String::from_utf8_lossy(&page))?;
        }
        Generate::Man { dir: Some(dir) } => {
            std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
            clap_mangen::generate_to(command, dir).with_context(|| format!("cannot write to {}", dir.display()))?;
        }
        Generate::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut command, "playdead", &mut script);
            out::print(&String::from_utf8_lossy(&script))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
