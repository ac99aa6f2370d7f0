//! Rewrites the command lines of release 08086de that clap cannot express as aliases.

use std::ffi::OsString;

use clap::CommandFactory;

use super::args::Cli;
use crate::fault::Name;

/// Rewrites `verify NAME` as `verify --fault=NAME`. A peer needs a port unless `--fault` is given, so it cannot be
/// mistaken for a name. Expects the subcommand at index 1.
pub(super) fn rewrite_verify(args: &mut [OsString]) {
    let is_fault_option = |arg: &OsString| arg.to_str().is_some_and(|arg| arg.split('=').next() == Some("--fault"));
    if args.get(1).is_none_or(|subcommand| subcommand != "verify") || args.iter().any(is_fault_option) {
        return;
    }
    let mut index = 1;
    while let Some(positional) = next_positional(args, index + 1) {
        index = positional;
        if let Some(name) = args[index].to_str().and_then(|arg| arg.parse::<Name>().ok()) {
            args[index] = format!("--fault={name}").into();
        }
    }
}

/// Returns the index of the first positional argument from `index` on, stopping at `--`. Finds KIND in
/// `flap --up 1s --down 1s KIND`.
pub(super) fn next_positional(args: &[OsString], mut index: usize) -> Option<usize> {
    loop {
        let arg = args.get(index).filter(|arg| *arg != "--")?.to_string_lossy();
        if !arg.starts_with('-') {
            return Some(index);
        }
        index += 1 + usize::from(arg.strip_prefix("--").is_some_and(takes_value));
    }
}

fn takes_value(long: &str) -> bool {
    let root = Cli::command();
    let mut options = root.get_subcommands().flat_map(clap::Command::get_arguments);
    options.any(|option| {
        let has_alias = option.get_all_aliases().is_some_and(|aliases| aliases.contains(&long));
        (option.get_long() == Some(long) || has_alias) && option.get_action().takes_values()
    })
}
