//! The help of `--strict`. The option is global, and each subcommand says what it changes there.

use clap::Arg;

pub(super) const GENERAL: &str = "Apply the strictest checks (or set PLAYDEAD_STRICT=1)";

pub(super) const FAULT: &str = "Require hits even with --no-require-hits

Every remote host must also confirm the fault, even with --allow-lockout. PLAYDEAD_STRICT=1 has the same effect, but \
sudo drops it.";

pub(super) const HEAL: &str = "Also exit with 3 if a fault had expired, or there is nothing to heal

Judges every fault, including one side of a partition, and overrides --no-require-hits. PLAYDEAD_STRICT=1 has the same \
effect, but sudo drops it.";

pub(super) const QUORUM: &str = "Exit with 3 unless every member is healthy

Fails on any \"no\" or \"unknown\" (except a non-voter's unknown quorum), an alarm, a node that is not in the member \
list, or disagreement on the leader. --wait waits until none is left.";

pub(super) const PROBE: &str = "Exit with 3 unless PEER is alive

--expect defaults to alive, and a COMMAND needs it. Without PEER, --strict changes nothing: a fault that cannot be \
verified always fails.";

pub(super) const RUN: &str = "Require hits of every fault, and refuse a step that expects nothing

Overrides --no-require-hits and `require-hits = false`. A probe step needs --expect, and a background command needs \
`exit`, `any-exit` or `keeps-running`. `strict = true` in the scenario has the same effect.";

pub(super) const STORM: &str = "Require hits of every fault, and refuse a storm that expects nothing

Overrides --no-require-hits. Without COMMAND, the check of every voter must know its quorum.";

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
