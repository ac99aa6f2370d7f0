//! The playdead binary under test, and helpers for its arguments and output.

use std::env;
use std::ffi::{OsStr, OsString};
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;

/// The path of the binary: `PLAYDEAD_TEST_BINARY`, or else the one that cargo built with the running test.
pub fn program() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        env::var("PLAYDEAD_TEST_BINARY").unwrap_or_else(|_| {
            let test = env::current_exe().unwrap();
            let built = test.ancestors().map(|directory| directory.join("playdead")).find(|path| path.is_file());
            built.expect("playdead is not built; set PLAYDEAD_TEST_BINARY").display().to_string()
        })
    });
    &PATH
}

/// A command that runs playdead as plain root, even if the tests were started with sudo.
pub fn playdead() -> Command {
    let mut command = Command::new(program());
    command.env_remove("SUDO_UID");
    command
}

/// A command that runs a program on the `PATH`. Unlike the error of `spawn`, its panic names a missing program.
#[track_caller]
pub fn tool(name: &str) -> Command {
    let path = env::var_os("PATH").unwrap_or_default();
    let is_installed = env::split_paths(&path).any(|directory| directory.join(name).exists());
    assert!(is_installed, "the program {name} is missing");
    Command::new(name)
}

/// The words of a command line: separated by blanks, none quoted.
pub fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split_whitespace()
}

/// The arguments, with `options` after the subcommand, and after the kind of a flap.
pub fn with_options(options: &[&str], arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Vec<OsString> {
    let mut all: Vec<OsString> = arguments.into_iter().map(|argument| argument.as_ref().into()).collect();
    let subcommand = all.iter().position(|word| word != "flap" && !word.as_encoded_bytes().starts_with(b"-"));
    let after = subcommand.map_or(all.len(), |index| index + 1);
    all.splice(after..after, options.iter().map(OsString::from));
    all
}

/// Like [`with_options`], for a line.
pub fn line_with(options: &str, line: &str) -> String {
    with_options(&[options], line.split(' ')).join(" ".as_ref()).into_string().unwrap()
}

/// What was printed on standard output by a command that succeeded.
#[track_caller]
pub fn stdout_of(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// A listing without what depends on when it was made: the time in the comment, and what is left of leases.
pub fn timeless(listing: &str) -> String {
    let word = |(before, word): (&str, &str)| match before {
        "since" => "T\"".to_owned(),
        "expires" => "T".to_owned(),
        _ => word.trim_end_matches(',').to_owned(),
    };
    let line = |line: &str| {
        let words: Vec<_> = line.split_whitespace().collect();
        let before = std::iter::once("").chain(words.iter().copied());
        before.zip(words.iter().copied()).map(word).collect::<Vec<_>>().join(" ")
    };
    listing.lines().map(line).collect::<Vec<_>>().join("\n")
}

/// Runs the commands concurrently and returns their outputs.
pub fn at_once(commands: Vec<Command>) -> Vec<Output> {
    let start = |mut command: Command| command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let children: Vec<Child> = commands.into_iter().map(start).collect();
    children.into_iter().map(|child| child.wait_with_output().unwrap()).collect()
}

/// Asserts exit code 1 with a one-line error, and returns that line.
#[track_caller]
pub fn refusal(output: &Output) -> String {
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.code() == Some(1) && said.lines().count() == 1, "{output:?}");
    said
}

/// How many of the commands succeeded.
pub fn succeeded(outputs: &[Output]) -> usize {
    outputs.iter().filter(|output| output.status.success()).count()
}
