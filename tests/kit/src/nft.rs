//! Loading the text of `--dry-run` with the installed `nft`.

use std::io::Write;
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

use playdead::linux::netns::NetNs;

/// A construct that some versions of `nft` cannot load, although the kernel accepts it from playdead.
struct Limit {
    /// Part of the comment with which `--dry-run` must announce the construct.
    announcement: &'static str,
    /// The body of a table that loads only where the limit does not apply.
    sample: &'static str,
    replacements: &'static [(&'static str, &'static str)],
}

static LIMITS: [Limit; 2] = [
    Limit {
        announcement: "nft 1.0.9 does not",
        sample: "chain c { ip saddr set @th,192,32; ip6 saddr set @th,256,128; }",
        replacements: &[(" ip saddr set @th,192,32", ""), (" ip6 saddr set @th,256,128", "")],
    },
    Limit {
        announcement: "nft 1.0.6 cannot load",
        sample: "set s { type ipv4_addr . inet_proto; flags interval; }; chain c { ip saddr . meta l4proto @s; }",
        replacements: &[
            ("ip saddr . meta l4proto", "ip saddr . ip protocol"),
            ("ip daddr . meta l4proto", "ip daddr . ip protocol"),
            ("ip6 saddr . meta l4proto", "ip6 saddr . ip6 nexthdr"),
            ("ip6 daddr . meta l4proto", "ip6 daddr . ip6 nexthdr"),
        ],
    },
];

static LIMITS_HERE: LazyLock<Vec<&Limit>> = LazyLock::new(|| {
    let loads = |sample| nft(&["--check"], &format!("table inet sample {{ {sample}; }}\n")).status.success();
    LIMITS.iter().filter(|limit| !loads(limit.sample)).collect()
});

/// Replaces the constructs in `rules` that `dry_run` announces and that the installed `nft` cannot load.
pub fn replace_unloadable(rules: &str, dry_run: &str) -> String {
    let announced = LIMITS_HERE.iter().filter(|limit| dry_run.contains(limit.announcement));
    announced.flat_map(|limit| limit.replacements).fold(rules.to_owned(), |rules, (from, to)| rules.replace(from, to))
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
