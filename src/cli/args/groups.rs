//! Lists the subcommands in groups in the top-level help. clap can put only options under several headings.

use std::fmt::Write;

use clap::Command;

use crate::fault::verb;

const FAULTS: &[&str] = &[
    verb::DEAD_HOST,
    verb::DEAD_PROCESS,
    verb::HUSH,
    verb::HUNG_PROCESS,
    verb::UNREACHABLE,
    verb::LOSSY,
    verb::SLOW,
    verb::REBOOTED,
    "partition",
    "flap",
];

const GROUPS: [(&str, &[&str]); 4] = [
    ("Inject a fault", FAULTS),
    ("Inspect and heal", &["status", "heal", "renew", "probe", "quorum"]),
    ("Run tests", &["drill", "run", "storm", "lab"]),
    ("Set up and look up", &["doctor", "explain", "generate", "session"]),
];

/// Changes only the help text, so man pages and completions still come from the subcommands themselves.
pub(super) fn with_grouped_help(root: Command) -> Command {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or_default();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for name in names {
            let about = root.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::args::Cli;

    #[test]
    fn every_subcommand_is_in_exactly_one_group() {
        let root = Cli::command();
        let mut visible: Vec<_> =
            root.get_subcommands().filter(|one| !one.is_hide_set()).map(Command::get_name).collect();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }
}
