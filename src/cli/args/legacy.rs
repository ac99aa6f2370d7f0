//! Rewrites the command lines of release 08086de that clap cannot express as aliases.

use std::collections::HashSet;
use std::ffi::OsString;
use std::sync::LazyLock;

use clap::CommandFactory;

use super::Cli;
use crate::fault::Name;

/// The long names and aliases of the options that take a value. Only legacy command lines pay for building this.
static OPTIONS_WITH_VALUE: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let mut root = Cli::command();
    root.build();
    let options = root.get_subcommands().flat_map(clap::Command::get_arguments);
    options
        .filter(|option| option.get_action().takes_values())
        .flat_map(|option| option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default()))
        .map(str::to_owned)
        .collect()
});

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
        index += 1 + usize::from(arg.strip_prefix("--").is_some_and(|long| OPTIONS_WITH_VALUE.contains(long)));
    }
}
