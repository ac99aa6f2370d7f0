//! The layout and completeness of `-h` and `--help`, for every subcommand.

use std::collections::BTreeSet;
use std::process::Output;

use crate::binary::powerless_playdead;

const MAX_LINES: usize = 48;
const MAX_LONG_LINES: usize = 120;
const COLUMNS: usize = 100;

fn run(arguments: &str) -> Output {
    let mut command = powerless_playdead();
    command.args(arguments.split_whitespace()).env("COLUMNS", COLUMNS.to_string()).env("NO_COLOR", "1");
    command.output().unwrap()
}

pub(crate) fn stdout(arguments: &str) -> String {
    let output = run(arguments);
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns `path` and all subcommands below it.
fn descendants(path: &str) -> Vec<String> {
    let help = stdout(&format!("{path} -h"));
    // Only the lists of subcommands lie between the usage and the arguments or options.
    let lines = help.lines().skip_while(|line| !line.starts_with("Usage:"));
    let lists = lines.take_while(|line| !["Arguments:", "Options:"].contains(line));
    let entries = lists.filter(|line| line.starts_with("  ") && !line.starts_with("   "));
    let names = entries.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help");
    names.flat_map(|name| descendants(format!("{path} {name}").trim())).chain([path.to_owned()]).collect()
}

/// Includes the top level, as an empty string.
pub(crate) fn subcommands() -> Vec<String> {
    let all = descendants("");
    for known in ["dead-host", "lab up", "generate man"] {
        assert!(all.iter().any(|path| path == known), "{known} is not in {all:?}");
    }
    all
}

/// Returns the long options that have their own entry, in order. Descriptions are indented further.
fn listed_options(help: &str) -> Vec<&str> {
    let entries = help.lines().filter(|line| line.starts_with("      --") || line.starts_with("  -"));
    entries.filter_map(|line| line.split_whitespace().find(|word| word.starts_with("--"))).collect()
}

/// Reads a subcommand's long options from the Elvish completions, which also contain aliases and hidden options.
pub(crate) fn accepted_options<'a>(completions: &'a str, path: &str) -> BTreeSet<&'a str> {
    let key = format!("&'{}'=", format!("playdead {path}").trim().replace(' ', ";"));
    let block = completions.lines().map(str::trim).skip_while(|line| !line.starts_with(&key)).skip(1);
    let candidates = block.map_while(|line| line.strip_prefix("cand ")?.split(' ').next());
    candidates.filter(|word| word.starts_with("--")).collect()
}

fn is_hidden_or_alias(path: &str, option: &str) -> bool {
    match option {
        "--flap" | "--compose" => true,
        "--peer" => path == "probe",
        "--netns" => ["lab", "explain", "generate"].iter().any(|subcommand| path.starts_with(subcommand)),
        "--connects-to" => ["dead-host", "unreachable", "lossy", "slow", "rebooted"].contains(&path),
        "--connections" => ["hush", "lossy", "slow", "rebooted"].contains(&path),
        "--hold" => path == "slow",
        "--scope" => path == "partition",
        _ => false,
    }
}

#[test]
fn short_help_fits_two_screens_and_has_examples() {
    for path in subcommands() {
        let help = stdout(&format!("{path} -h"));
        assert!(help.lines().count() <= MAX_LINES, "{path} -h is too long:\n{help}");
        assert!(help.lines().all(|line| line.chars().count() <= COLUMNS), "{path} -h is too wide:\n{help}");
        assert!(help.contains("\nExamples:\n"), "{path} -h has no examples:\n{help}");
    }
}

#[testkit::slow_test]
fn each_subcommand_has_the_description_that_the_top_level_lists() {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let top_level = words(&stdout("-h"));
    for name in subcommands().iter().filter(|path| !path.is_empty() && !path.contains(' ')) {
        let summary = words(stdout(&format!("{name} -h")).lines().next().unwrap());
        assert!(top_level.contains(&format!(" {name} {summary} ")), "{name}: {summary}");
    }
}

#[testkit::slow_test]
fn long_help_lists_every_option() {
    let completions = stdout("generate completions elvish");
    for path in subcommands() {
        let help = stdout(&format!("{path} --help"));
        let mut expected = accepted_options(&completions, &path);
        expected.retain(|option| !is_hidden_or_alias(&path, option));
        assert!(expected.contains("--json"), "{path}: {expected:?}");
        assert_eq!(BTreeSet::from_iter(listed_options(&help)), expected, "{path}");
    }
}

#[testkit::slow_test]
fn long_help_summarizes_what_the_help_subcommand_has_in_full() {
    for path in subcommands() {
        let help = stdout(&format!("{path} --help"));
        assert!(help.lines().count() <= MAX_LONG_LINES, "{path} --help is too long:\n{help}");
        let details = stdout(&format!("help {path}"));
        assert_eq!(listed_options(&help), listed_options(&details), "{path}");
        assert!(path.is_empty() || help.contains(&format!("`playdead help {path}`")), "{help}");
    }
    assert!(stdout("dead-host --help").contains("etcd://HOST:PORT"));
    assert_eq!(stdout("help flap lossy"), stdout("help lossy"));
}

#[test]
fn explain_prints_rules_only_with_verbose() {
    let page = stdout("explain dead-host");
    assert!(page.contains("Expected probe results") && page.lines().count() <= 24, "{page}");
    assert!(stdout("explain dead-host -v").contains("table inet "));
}

#[test]
fn short_help_starts_with_common_options_and_omits_rare_ones() {
    let help = stdout("dead-host -h");
    let options = listed_options(&help);
    assert_eq!(options[..3], ["--for", "--hold", "--no-require-hits"]);
    assert!(options.contains(&"--container") && !options.contains(&"--cacert"), "{help}");
}

#[test]
fn top_level_help_explains_sudo_and_exit_codes() {
    for (flag, before, after) in [("-h", "", " "), ("--help", "\n  ", "  ")] {
        let help = stdout(flag);
        assert_eq!(help.matches("calls sudo itself").count(), 1, "{help}");
        for (code, meaning) in ["success", "error", "invalid usage", "expectation", "missing priv"].iter().enumerate() {
            assert!(help.contains(&format!("{before}{code}{after}{meaning}")), "{help}");
        }
    }
}

#[test]
fn grouped_subcommands_are_in_both_helps_the_man_page_and_the_completions() {
    let (short, long) = (stdout("-h"), stdout("--help"));
    let (man, completions) = (stdout("generate man").replace("\\-", "-"), stdout("generate completions elvish"));
    for help in [&short, &long] {
        assert!(help.contains("\nInject a fault:\n  dead-host ") && help.contains("\nRun tests:\n  drill "), "{help}");
    }
    for name in subcommands().iter().filter(|path| !path.is_empty() && !path.contains(' ')) {
        assert!(long.contains(&format!("\n  {name} ")), "{name}");
        assert!(man.contains(&format!("playdead-{name}(1)")), "{name}");
        assert!(completions.contains(&format!("cand {name} ")), "{name}");
    }
}

#[test]
fn hung_process_help_warns_that_requests_are_executed() {
    for flag in ["-h", "--help"] {
        let help = stdout(&format!("hung-process {flag}"));
        assert!(help.contains("still receives and executes requests"), "{help}");
    }
}

#[test]
fn short_help_says_where_commands_run_and_where_scenarios_are() {
    for (arguments, hint) in [("dead-host -h", "not in a --container"), ("run -h", "scripts/scenarios")] {
        let help = stdout(arguments);
        assert!(help.contains(hint), "{help}");
    }
}

#[test]
fn usage_errors_point_to_the_help_of_the_subcommand() {
    for (arguments, command) in [
        ("dead-host", "playdead dead-host"),
        ("--json dead-host --node status --bogus", "playdead dead-host"),
        ("flap lossy --percent 200", "playdead lossy"),
        ("lab --lab down up --etcd 0", "playdead lab up"),
        ("lab bogus", "playdead lab"),
        ("bogus", "playdead"),
    ] {
        let output = run(arguments);
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), error.lines().count()), (Some(2), 1), "{arguments}: {error}");
        assert!(error.ends_with(&format!("(see {command} --help)\n")), "{arguments}: {error}");
    }
}
