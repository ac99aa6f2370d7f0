//! What the kinds of fault take, and what every change of rules takes.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use ipnet::IpNet;
use jiff::Timestamp;

use super::common::{PlaceArgs, TlsArgs};
use crate::error::Usage;
use crate::fault::time::duration;
use crate::fault::{
    Code, Connections, Direction, FaultRequest, FlapSchedule, Kind, Lifetime, Loss, LossScope, Name, OpenConnections,
    PeerSpec, Ports, Proto, parse_prefix,
};
use crate::inject;

/// What every kind of fault takes.
#[derive(Debug, Clone, Args)]
pub(crate) struct FaultArgs {
    /// The peers: ADDR, ADDR/PREFIX (all but the place's own addresses), ADDR:PORT, ADDR:PORT-PORT, [ADDR6]:PORT,
    /// NAME[:PORT], a node, etcd://HOST:PORT[?leader|followers|others], or processes of this machine, with all that they
    /// serve: pid:PID, unit:SERVICE. Separate several by blanks or commas.
    #[arg(value_name = "PEER", required = true, value_delimiter = ',')]
    pub(crate) peers: Vec<PeerSpec>,
    /// Affect only traffic between the peers and these addresses or prefixes. Write it after the peers.
    #[arg(long, value_name = "ADDR", num_args = 1.., value_delimiter = ',', value_parser = parse_prefix)]
    pub(crate) with: Vec<IpNet>,
    /// Affect only packets to the peers, or only packets from them.
    #[arg(long, value_enum, default_value = "both")]
    pub(crate) direction: Direction,
    /// Affect only this protocol.
    #[arg(long, value_enum, default_value = "all")]
    pub(crate) proto: Proto,
    /// Affect only the TCP connections that are open now, or only new ones.
    #[arg(long, value_enum, default_value = "all")]
    pub(crate) connections: Connections,
    /// The ports of others that the process connects to itself, like etcd's for Patroni: these connections are affected too
    /// [default: its own ports, on which the other members of its cluster listen].
    #[arg(long, value_name = "PORT", num_args = 1.., value_delimiter = ',')]
    pub(crate) connects_to: Option<Vec<Ports>>,
    #[command(flatten)]
    pub(crate) commit: CommitArgs,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}

impl FaultArgs {
    /// The fault to make.
    pub(crate) fn request(&self, kind: Kind) -> FaultRequest {
        FaultRequest {
            kind,
            peers: self.peers.clone(),
            connects_to: self.connects_to.clone(),
            with: self.with.clone(),
            direction: self.direction,
            proto: self.proto,
            connections: self.connections,
            name: self.commit.name.clone(),
            lifetime: self.commit.lifetime(),
            replace: self.commit.replace,
            allow_lockout: self.commit.may_lock_out(),
            allow_host_network: self.commit.allow_host_network,
        }
    }
}

/// How the rules of a fault or a partition are committed, and how long they last.
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
#[derive(Debug, Clone, Args)]
pub(crate) struct CommitArgs {
    /// Name the fault [default: made of its kind and its peers or groups].
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<Name>,
    /// Replace the fault of this name, and every fault that affects some of the same packets.
    #[arg(long)]
    pub(crate) replace: bool,
    /// Print the rules for `nft -f`, and change nothing. With --at, fail if the fault itself would be refused now.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// End the fault after this time (500ms, 30s, 2m), even if playdead has exited. Faults on remote nodes need one of
    /// --for, --hold and -- COMMAND.
    #[arg(long = "for", value_name = "D", value_parser = duration, conflicts_with_all = ["hold", "command"])]
    pub(crate) lease: Option<Duration>,
    /// End the fault when this process ends, however it ends. Under nohup, SIGHUP does not end it.
    #[arg(long, conflicts_with = "command")]
    pub(crate) hold: bool,
    /// Check everything now, but commit at this time (2026-12-31T23:59:00Z), so that several machines change at once.
    /// --for counts from then on, and COMMAND starts then.
    #[arg(long, value_name = "TIME", value_parser = super::common::moment)]
    pub(crate) at: Option<Timestamp>,
    /// Allow a fault that cuts your own SSH connection, the default gateway or the name server. Unless you say how
    /// long it lasts, it ends after 10 minutes.
    #[arg(long)]
    pub(crate) allow_lockout: bool,
    /// Allow a fault in a container that uses the network of the whole machine.
    #[arg(long)]
    pub(crate) allow_host_network: bool,
    /// Repeat the random choices of an earlier run, which has printed this number.
    #[arg(long, value_name = "N", overrides_with = "seed")]
    pub(crate) seed: Option<u32>,
    /// The seed unless one was typed.
    #[arg(skip = fastrand::u32(..))]
    pub(crate) random_seed: u32,
    #[command(flatten)]
    pub(crate) flap: FlapArgs,
    #[command(flatten)]
    pub(crate) run: CommandArgs,
}

/// How long a fault lasts that may lock its maker out, unless that is said.
const LOCKOUT_LEASE: Duration = Duration::from_secs(600);

impl CommitArgs {
    /// A fault that a command runs under is held for it, and one that may lock out has an end.
    pub(crate) fn lifetime(&self) -> Lifetime {
        match (self.schedule(), self.lease) {
            (Some(schedule), _) => inject::flap_lease(&schedule),
            (None, Some(lease)) => Lifetime::Lease(lease),
            (None, None) if self.hold || !self.run.command.is_empty() => Lifetime::Held,
            (None, None) if self.allow_lockout => Lifetime::Lease(LOCKOUT_LEASE),
            (None, None) => Lifetime::Open,
        }
    }

    /// Whether it may cut its maker off. A dry run cannot, but with `--at` it has to tell what would be refused.
    pub(crate) fn may_lock_out(&self) -> bool {
        self.allow_lockout || (self.dry_run && self.at.is_none())
    }

    /// When it comes and goes, if it does.
    pub(crate) fn schedule(&self) -> Option<FlapSchedule> {
        let FlapArgs { up, down, cycles, jitter, .. } = self.flap;
        let (up, down) = up.zip(down)?;
        let (jitter, seed) = (jitter.unwrap_or(0), self.seed().into());
        Some(FlapSchedule { up, down, jitter, seed, cycles, total: self.lease })
    }

    /// What random choices are made by.
    pub(crate) fn seed(&self) -> u32 {
        self.seed.unwrap_or(self.random_seed)
    }

    /// The seed that the user must be told to make the same choices again. `is_random`: whether others than those of
    /// --jitter are made.
    ///
    /// # Errors
    /// A seed was given, and nothing is random.
    pub(crate) fn new_seed(&self, is_random: bool) -> Result<Option<u32>, Usage> {
        match (self.seed, is_random || self.flap.jitter.is_some()) {
            (Some(_), false) => Err(Usage(
                "--seed repeats random choices, and none is made: it belongs to --per-connection, --jitter, --split or \
                 --isolate a-follower"
                    .into(),
            )),
            (None, true) => Ok(Some(self.random_seed)),
            _ => Ok(None),
        }
    }
}

/// A fault that comes and goes.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Come and go")]
pub(crate) struct FlapArgs {
    /// Let the fault come and go: how long the peer is healthy each time.
    #[arg(long, value_name = "D", value_parser = duration, requires = "down", conflicts_with_all = ["hold", "at"])]
    pub(crate) up: Option<Duration>,
    /// Let the fault come and go: how long the fault is active each time.
    #[arg(long, value_name = "D", value_parser = duration, requires = "up")]
    pub(crate) down: Option<Duration>,
    /// How many times the fault is active [default: until --for, COMMAND or a signal ends it].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), requires = "up")]
    pub(crate) cycles: Option<u64>,
    /// Vary these times by up to so many percent (0 to 90).
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(u8).range(0..=90), requires = "up")]
    pub(crate) jitter: Option<u8>,
    /// Stands for the word `flap` before the kind.
    #[arg(long, hide = true, requires = "up")]
    pub(crate) flap: bool,
}

/// A command that a fault lasts for.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Command")]
pub(crate) struct CommandArgs {
    /// Run this command during the fault, and heal when it ends. The exit code is that of the command.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
    /// Run COMMAND as this user, without capabilities [default: who called sudo, else who runs playdead].
    #[arg(long, value_name = "USER", requires = "command")]
    pub(crate) user: Option<String>,
    /// Run COMMAND with all rights of playdead, for `ip netns exec` or `playdead lab exec`.
    #[arg(long, requires = "command", conflicts_with = "user")]
    pub(crate) privileged: bool,
    /// Exit with 3 if COMMAND succeeds but no packet matched the fault, or the fault ended early, for example because a
    /// node restarted.
    #[arg(long, requires = "command")]
    pub(crate) require_hits: bool,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct DeadProcessArgs {
    /// How open connections end.
    #[arg(long, value_enum, value_name = "HOW", default_value = "fin")]
    pub(crate) open_connections: OpenConnections,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct HushArgs {
    /// Run this by `sh -c` once the filter is active: the command that stops the process. If it fails, the fault is
    /// healed.
    #[arg(long, value_name = "COMMAND", conflicts_with = "up")]
    pub(crate) then: Option<OsString>,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct HungProcessArgs {
    /// The listen backlog. One connection more is accepted to each address and port, then SYNs are dropped [default:
    /// what the listening socket here has left, else 4096].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=65_535))]
    pub(crate) backlog: Option<u32>,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct UnreachableArgs {
    /// The error that the router sends.
    #[arg(long, value_enum, default_value = "host")]
    pub(crate) code: Code,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct LossyArgs {
    /// The percentage of packets that is lost (0.01 to 100).
    #[arg(long, value_name = "P", value_parser = per_myriad)]
    pub(crate) percent: u32,
    /// Lose all packets of some connections, instead of some packets of all.
    #[arg(long)]
    pub(crate) per_connection: bool,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

impl LossyArgs {
    /// The kind; the seed chooses the connections.
    pub(crate) fn kind(&self) -> Kind {
        let scope = if self.per_connection {
            LossScope::Connection { seed: self.fault.commit.seed() }
        } else {
            LossScope::Packet
        };
        Kind::Lossy(Loss { per_myriad: self.percent, scope })
    }
}

/// Hundredths of a percent.
fn per_myriad(text: &str) -> Result<u32, String> {
    let wrong = || format!("{text:?} is not a percentage from 0.01 to 100");
    let percent: f64 = text.strip_suffix('%').unwrap_or(text).parse().map_err(|_| wrong())?;
    let myriad = (percent * 100.0).round();
    if !(1.0..=10_000.0).contains(&myriad) {
        return Err(wrong());
    }
    if (percent * 100.0 - myriad).abs() > 1e-6 {
        return Err(format!("{text:?} has more digits than can be kept: percentages go in steps of 0.01"));
    }
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked to be 1 to 10,000")]
    Ok(myriad as u32)
}
