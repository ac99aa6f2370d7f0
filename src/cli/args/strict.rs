//! The help of `--strict`. The option is global, and each subcommand says what it changes there.

use clap::Arg;

pub(super) const GENERAL: &str = "Exit with 0 only with evidence (or set PLAYDEAD_STRICT=1)";
pub(super) const FAULT: &str = "Like --require-hits, but also without a COMMAND";
pub(super) const HEAL: &str = "Heal, then exit with 3 if a fault had no hits, ended early or is gone";
pub(super) const QUORUM: &str = "Exit with 3 on any \"no\", \"unknown\" or alarm";
pub(super) const PROBE: &str = "Expect alive by default; fail for a fault that cannot be verified";
pub(super) const DRILL: &str = "Also fail a hang of more than 15s, and errors that keep returning

Sets --notice-within to 15s, or to --down if that is shorter. It does not require a failover; use --max-gap for that. \
--etcd is always strict. PLAYDEAD_STRICT=1 has the same effect.";

/// For `mut_args`. The first line of `text` is the summary.
pub(super) fn described(text: &'static str) -> impl Fn(Arg) -> Arg {
    move |argument| {
        if argument.get_id() != "strict" {
            return argument;
        }
        argument.help(text.lines().next().unwrap_or_default()).long_help(text)
    }
}
