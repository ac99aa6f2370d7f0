//! The help of `--strict`. The option is global, and each subcommand says what it changes there.

use clap::Arg;

pub(super) const GENERAL: &str = "Fail if a test proves nothing (or set PLAYDEAD_STRICT=1)";

pub(super) const FAULT: &str = "Exit with 3 if the fault had no hits or ended early

Applies with COMMAND, --hold or flap. Otherwise, end the test with `playdead heal NAME --strict`. Every remote host must \
confirm the fault. PLAYDEAD_STRICT=1 has the same effect, but sudo drops it.";

pub(super) const HEAL: &str = "Heal, then exit with 3 unless every fault was tested

Fails if a fault had no hits, had expired, or was damaged or stale, or if there is nothing to heal. Omit it in a cleanup \
step.";

pub(super) const QUORUM: &str = "Exit with 3 unless every member is healthy

Fails on any \"no\" or \"unknown\" (except a non-voter's unknown quorum), an alarm, a node that is not in the member \
list, or disagreement on the leader. --wait waits until none is left.";

pub(super) const PROBE: &str = "Fail unless PEER is alive, or every fault is verified

With PEER, --expect defaults to alive. Without PEER, exits with 3 if a fault cannot be verified.";

pub(super) const DRILL: &str = "Also fail a client that is partly down

Fails a round in which errors keep returning between the successes. --max-gap does that too, and also requires a \
failover. It changes nothing with --etcd. PLAYDEAD_STRICT=1 has the same effect.";

/// For `mut_args`. The first line of `text` is the summary. A subcommand has the global option at that time only
/// because clap defers building it.
pub(super) fn described(text: &'static str) -> impl Fn(Arg) -> Arg {
    move |argument| {
        if argument.get_id() != "strict" {
            return argument;
        }
        argument.help(text.lines().next().unwrap_or_default()).long_help(text)
    }
}
