//! `playdead generate`: builds man pages and shell completions from the clap definitions.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context, Result};
use clap::{Command, CommandFactory};
use clap_mangen::Man;

use crate::cli::args::{Cli, Generate};
use crate::cli::out;
use crate::error::Exit;

pub(in crate::cli) fn run(what: &Generate) -> Result<Exit> {
    let mut command = Cli::command();
    match what {
        Generate::Man { dir: None } => {
            let mut page = Vec::new();
            Man::new(command).render(&mut page)?;
            out::print(&String::from_utf8_lossy(&page))?;
        }
        Generate::Man { dir: Some(dir) } => {
            fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
            let mut command = command.disable_help_subcommand(true);
            command.build();
            write_pages(&command, dir)?;
        }
        Generate::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut command, "playdead", &mut script);
            out::print(&String::from_utf8_lossy(&script))?;
        }
    }
    Ok(Exit::Success)
}

/// Writes the page of a command, and those of its subcommands.
fn write_pages(command: &Command, directory: &Path) -> Result<()> {
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_pages(subcommand, directory)?;
    }
    let page = Man::new(command.clone());
    let path = directory.join(page.get_filename());
    let written = replace(&path).and_then(|mut file| page.render(&mut file));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// Opening an existing file would write through a symbolic or hard link.
fn replace(path: &Path) -> io::Result<File> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => File::create_new(path),
    }
}
