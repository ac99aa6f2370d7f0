//! Loading the text of `--dry-run` with the installed `nft`.

use std::io::Write;
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

use playdead::linux::netns::NetNs;

/// Part of the comment with which `--dry-run` must announce lookups that nft 1.0.6 cannot load on some kernels.
const ANNOUNCEMENT: &str = "nft 1.0.6 cannot load";
const SAMPLE: &str = "table inet t { set s { type ipv4_addr . inet_proto; flags interval; }; chain c { ip saddr . meta l4proto @s; }; }\n";
const REPLACEMENTS: [(&str, &str); 4] = [
    ("ip saddr . meta l4proto", "ip saddr . ip protocol"),
    ("ip daddr . meta l4proto", "ip daddr . ip protocol"),
    ("ip6 saddr . meta l4proto", "ip6 saddr . ip6 nexthdr"),
    ("ip6 daddr . meta l4proto", "ip6 daddr . ip6 nexthdr"),
];

static LOADS_SAMPLE: LazyLock<bool> = LazyLock::new(|| nft(&["--check"], SAMPLE).status.success());

/// Replaces the lookups in `rules` if `dry_run` announces them and the installed `nft` cannot load them.
pub fn replace_unloadable(rules: &str, dry_run: &str) -> String {
    if !dry_run.contains(ANNOUNCEMENT) || *LOADS_SAMPLE {
        return rules.to_owned();
    }
    REPLACEMENTS.iter().fold(rules.to_owned(), |rules, (from, to)| rules.replace(from, to))
}

/// Loads the output of `--dry-run` into a namespace, after [`replace_unloadable`].
#[track_caller]
pub fn load_dry_run(netns: &NetNs, dry_run: &str) {
    let rules = replace_unloadable(dry_run, dry_run);
    let output = netns.run(|| nft(&[], &rules)).unwrap();
    assert!(output.status.success(), "{}\n{rules}", String::from_utf8_lossy(&output.stderr));
}

fn nft(options: &[&str], input: &str) -> Output {
    let mut command = Command::new("nft");
    let mut child =
        command.args(options).args(["-f", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}
