//! The names of the fault kinds, as used in subcommands, table comments and `--expect`.

/// The host lost power.
pub const DEAD_HOST: &str = "dead-host";
/// The process crashed.
pub const DEAD_PROCESS: &str = "dead-process";
/// The process has exited, and its FIN, RST and ICMP errors are dropped.
pub const HUSH: &str = "hush";
/// The process hangs.
pub const HUNG_PROCESS: &str = "hung-process";
/// A router rejects packets.
pub const UNREACHABLE: &str = "unreachable";
/// A link drops packets.
pub const LOSSY: &str = "lossy";
/// The host rebooted.
pub const REBOOTED: &str = "rebooted";
/// A link with delay or limited bandwidth.
pub const SLOW: &str = "slow";

/// All names.
pub const ALL: [&str; 8] = [DEAD_HOST, DEAD_PROCESS, HUSH, HUNG_PROCESS, UNREACHABLE, LOSSY, REBOOTED, SLOW];
