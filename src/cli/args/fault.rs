//! Arguments of the fault subcommands, some of which `partition` shares.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;

use super::common::{ADVANCED, PlaceArgs, TlsArgs};
use super::hits::HitArgs;
use super::list::{List, ListParser, entries};
use super::peers_file;
use super::scope::{SCOPE_HELP, SCOPE_LONG_HELP, parse_scope};
use super::strict;
use crate::error::Usage;
use crate::fault::time::{duration, pause};
use crate::fault::{
    Code, Connections, Direction, FaultRequest, FlapSchedule, Kind, Lifetime, Loss, LossScope, Name, OpenConnections,
    PeerSpec, Percent, Ports, ProgramScope, Proto, parse_hosts, parse_list, parse_peers,
};
use crate::inject;

const FILTERS: &str = "Traffic filters";
const FLAPPING: &str = "Flapping";
const MAX_BACKLOG: i64 = 65_535;

const PEER_HELP: &str = "Hosts or processes that appear to fail, separated by spaces or commas.

  10.0.0.12, fd00::12       IP address
  10.0.0.0/24               prefix, excluding the target's own addresses
  db1                       all addresses of a host name or node
  db1:5432, [fd00::12]:80   one port
  db1:2379-2380             port range
  :5432                     one port of the target (default: this namespace)
  leader, a-follower        the cluster member that has this role now
  followers                 all voting members except the leader
  0.0.0.0/0:53, [::/0]:53   one port on every IPv4 or IPv6 host, including
                            loopback and the target; /0 needs a port
  redis://db1/0             host and port of a URL (default: the scheme's port)
  zk1:2181,zk2:2181/kafka   a path after the port is ignored
  'host=db1 port=5432'      servers of a libpq connection string
  'app@tcp(db1:3306)/app'   server of a Go MySQL DSN
  pid:PID                   listening ports of a local process
  unit:NAME                 listening ports of a systemd unit (not a user unit)
  etcd://HOST:PORT          members of a running etcd cluster; append ?leader,
                            ?followers or ?others to select some of them

dead-process, hung-process and hush need a port; a node or role implies its own.
For other kinds, an http(s) URL without a port means the whole host. A node on
loopback, or in one namespace with nodes of its kind, means only its process.

Without a peer, the target itself fails, as in `dead-host --container db`. A
dead host is then silent at any address of its devices, and a process fault
affects the target's listening ports.";

// Arguments shared by all fault kinds.
#[derive(Debug, Clone, Args)]
pub(crate) struct FaultArgs {
    /// Address, name or node that appears to fail, as HOST[:PORT] [default: the target].
    #[arg(value_name = "PEER", value_parser = ListParser(parse_peers), long_help = PEER_HELP)]
    #[arg(required_unless_present_any = ["peers_from", "container", "node", "pod", "pid", "netns"])]
    peers: Vec<List<PeerSpec>>,
    /// Read peers from this file, or from stdin if FILE is `-`.
    ///
    /// Each line has one peer or a comma-separated list, in PEER syntax. Blank lines are ignored, and `#` starts a
    /// comment at the start of a line or after whitespace. A file without peers or with an invalid line is an error.
    ///
    /// You can repeat this option and combine it with PEER arguments. With `-`, playdead reads stdin to the end, so
    /// COMMAND gets no input.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub(crate) peers_from: Vec<PathBuf>,
    /// All peers, once the files have been read.
    #[arg(skip)]
    loaded_peers: Option<Arc<Vec<PeerSpec>>>,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    /// Only traffic between the peers and these addresses.
    ///
    /// By default, the peers fail for every address. With this option, they fail only for the listed ones. For example,
    /// `dead-host db1 --with app1 --node db1` cuts db1 off from app1, while its other clients still reach it.
    ///
    /// Accepts addresses, CIDR prefixes, host names and nodes, without a port. This option takes several values, so put
    /// it after the peers.
    #[arg(long, value_name = "ADDR", num_args = 1.., value_parser = ListParser(parse_hosts))]
    #[arg(help_heading = FILTERS)]
    pub(crate) with: Vec<List<PeerSpec>>,
    /// Spare traffic to and from these addresses or ports.
    ///
    /// Accepts addresses, CIDR prefixes, host names and nodes, each with an optional port or port range. Traffic that
    /// has one of them at either end is not affected. A prefix without a port excludes the target's own addresses.
    /// This option takes several values, so put it after the peers.
    ///
    /// For example, `dead-host 10.0.0.2 --except 10.0.0.2:22` keeps SSH working. With a port exception, a dead host
    /// still answers ARP and NDP.
    #[arg(long, value_name = "ADDR[:PORT]", num_args = 1.., value_parser = ListParser(parse_peers))]
    #[arg(help_heading = FILTERS)]
    except: Vec<List<PeerSpec>>,
    #[arg(long, value_name = "PROGRAM", value_parser = parse_scope, help = SCOPE_HELP, long_help = SCOPE_LONG_HELP)]
    #[arg(help_heading = FILTERS)]
    scope: Option<ProgramScope>,
    /// Only packets `to` or `from` the peers, or `both`.
    ///
    /// With `to`, the fault affects only the packets that are sent to a peer, so requests are lost. With `from`, it
    /// affects only those that a peer sends, so replies are lost. For example, with `dead-host db1:5432 --direction
    /// from`, db1 still executes a query on an open connection, but the client gets no result.
    ///
    /// Without a port, `dead-host --direction from` also blocks ARP and NDP, unless you add `--proto ip`.
    #[arg(long, value_enum, ignore_case = true, default_value = "both")]
    #[arg(help_heading = FILTERS, hide_possible_values = true)]
    pub(crate) direction: Direction,
    /// Protocol to affect.
    #[arg(long, value_enum, ignore_case = true, default_value = "all", help_heading = FILTERS, hide_short_help = true)]
    pub(crate) proto: Proto,
    /// Affect only established or only new TCP connections.
    #[arg(long, value_enum, ignore_case = true, default_value = "all")]
    #[arg(help_heading = FILTERS, hide_short_help = true, value_name = "WHICH")]
    pub(crate) connections: Connections,
    /// Ports that the process connects to, if playdead cannot detect them.
    ///
    /// playdead identifies a server in the target by its cgroup, and moves it to its own for the fault if needed. This
    /// option matters only for a server that playdead cannot move or that is outside the target.
    ///
    /// The ports replace the default guess, e.g. 2379 for Patroni's connections to etcd. The guess uses the server's
    /// user or open connections, or the ports in PEER if the server is not visible. See docs/faults.md.
    #[arg(long, value_name = "PORT", num_args = 1.., value_parser = ListParser(parse_list::<Ports>))]
    #[arg(help_heading = FILTERS, hide_short_help = true)]
    pub(crate) connects_to: Option<Vec<List<Ports>>>,
    #[command(flatten)]
    pub(crate) commit: CommitArgs,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

impl FaultArgs {
    /// Adds the peers of `--peers-from` to those on the command line.
    pub(crate) fn load_peers(&mut self) -> Result<(), Usage> {
        let mut peers = entries(&std::mem::take(&mut self.peers));
        for path in &self.peers_from {
            peers_file::read_into(path, &mut peers)?;
        }
        self.loaded_peers = Some(peers.into());
        Ok(())
    }

    pub(crate) fn peers(&self) -> Arc<Vec<PeerSpec>> {
        assert!(self.loaded_peers.is_some() || self.peers_from.is_empty(), "--peers-from has not been read");
        self.loaded_peers.clone().unwrap_or_else(|| entries(&self.peers).into())
    }

    /// The values of `--with` and `--except`.
    pub(crate) fn filters(&self) -> Vec<PeerSpec> {
        [entries(&self.with), entries(&self.except)].concat()
    }

    /// An option with several values that may have taken the peer, so that the fault would hit the target instead.
    pub(crate) fn option_hiding_peer(&self) -> Option<&'static str> {
        let options = [("--with", self.with.len()), ("--except", self.except.len())];
        let has_no_peer = self.peers.is_empty() && self.peers_from.is_empty();
        options.into_iter().find(|(_, values)| has_no_peer && *values > 1).map(|(option, _)| option)
    }

    /// The fault to inject.
    pub(crate) fn request(&self, kind: Kind) -> FaultRequest {
        FaultRequest {
            kind,
            peers: self.peers(),
            connects_to: self.connects_to.as_deref().map(entries),
            with: entries(&self.with),
            except: entries(&self.except),
            direction: self.direction,
            proto: self.proto,
            connections: self.connections,
            scope: self.scope.clone(),
            name: self.commit.name.clone(),
            lifetime: self.commit.lifetime(),
            replace: self.commit.replace,
            replace_by_name: false,
            separate: false,
            allow_lockout: self.commit.may_lock_out(),
            allow_host_network: self.commit.allow_host_network,
        }
        .with_default_ports()
    }
}

// How the rules of a fault or a partition are committed, and how long they last.
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = None)]
#[command(mut_args(strict::described(strict::FAULT)))]
pub(crate) struct CommitArgs {
    /// Heal after this long (e.g. 500ms, 30s, 2m).
    ///
    /// On its own, --for makes the kernel expire the fault, and playdead exits at once. Without --for, --hold or
    /// COMMAND, a fault lasts until `playdead heal`. Faults on remote nodes require one of the three. To check the hits
    /// of a fault that no process holds, run `playdead heal NAME` before it expires.
    ///
    /// With --hold or COMMAND, playdead itself heals the fault after this long, or earlier if either ends. COMMAND
    /// keeps running after the fault is healed. The time counts from the injection.
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    pub(crate) lease: Option<Duration>,
    /// Stay in the foreground and heal on exit (Ctrl-C).
    ///
    /// playdead then exits with 3 if the fault had no hits or ended early, unless you give --no-require-hits. The fault
    /// is removed even if playdead is killed. SIGHUP is ignored under nohup.
    #[arg(long, conflicts_with = "command")]
    pub(crate) hold: bool,
    #[command(flatten)]
    pub(crate) flap: FlapArgs,
    #[command(flatten)]
    pub(crate) hits: HitArgs,
    #[command(flatten)]
    pub(crate) run: CommandArgs,
    /// The global `--strict`, or its variable.
    #[arg(skip)]
    pub(crate) strict: bool,
    /// Start COMMAND first, and inject the fault after this long.
    ///
    /// Use this to let a client connect before its peer fails. The fault is validated before COMMAND starts, so its
    /// peers and targets must already exist. If the injection fails later, playdead sends SIGTERM to COMMAND and exits
    /// with an error. If COMMAND exits first, nothing is injected and playdead exits with 3.
    ///
    /// Without COMMAND, playdead waits in the foreground and then injects the fault.
    #[arg(long, value_name = "DURATION", value_parser = pause, conflicts_with = "at")]
    pub(crate) after: Option<Duration>,
    /// Name the fault, for use with heal and renew.
    ///
    /// The default name is derived from the fault kind and its peers or groups. It gets a suffix such as -2 if another
    /// process holds a fault with that name.
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<Name>,
    /// Replace faults that overlap or have the same name.
    ///
    /// Two faults overlap if a packet can match both. If another playdead process holds the old fault, it heals that
    /// fault, and its COMMAND keeps running.
    #[arg(long)]
    pub(crate) replace: bool,
    /// Print the nftables rules without applying them.
    ///
    /// The output is in `nft -f` format. With --at, also run the checks that could reject the fault.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Validate the fault now and inject it at this time.
    ///
    /// Use an RFC 3339 timestamp such as 2026-12-31T23:59:00Z. Hosts with synchronized clocks that are given the same
    /// time change together. Either COMMAND or the --for timer starts at that time.
    #[arg(long, value_name = "TIME", value_parser = super::common::moment)]
    #[arg(help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) at: Option<Timestamp>,
    /// Random seed, for reproducing an earlier run.
    ///
    /// Applies to --jitter, `lossy --per-connection`, `partition --split` and `a-follower`. By default,
    /// playdead picks a seed and prints it; with COMMAND, only after a failure or with -v.
    #[arg(long, value_name = "N", overrides_with = "seed", help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) seed: Option<u64>,
    /// The seed to use without `--seed`.
    #[arg(skip = fastrand::u32(..))]
    pub(crate) random_seed: u32,
    /// Allow blocking your SSH connection, default gateway or DNS server.
    ///
    /// The fault expires after 10 minutes unless you give --for, --hold, --up or COMMAND.
    ///
    /// A remote host cannot confirm a fault that cuts the login to it. With only --for, playdead then exits with 3,
    /// unless you give this option.
    #[arg(long, help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) allow_lockout: bool,
    /// Allow targeting a container that uses the host's network.
    ///
    /// The fault then affects the whole host.
    #[arg(long, help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) allow_host_network: bool,
}

/// Default lease with `--allow-lockout`.
const LOCKOUT_LEASE: Duration = Duration::from_secs(600);

impl CommitArgs {
    /// COMMAND implies a held fault, and `--allow-lockout` implies a lease.
    pub(crate) fn lifetime(&self) -> Lifetime {
        match (self.schedule(), self.lease) {
            (Some(schedule), _) => inject::flap_lease(&schedule),
            (None, _) if self.is_held() => Lifetime::Held,
            (None, Some(lease)) => Lifetime::Lease(lease),
            (None, None) if self.allow_lockout => Lifetime::Lease(LOCKOUT_LEASE),
            (None, None) => Lifetime::Open,
        }
    }

    pub(crate) fn requires_hits(&self) -> bool {
        self.strict || self.hits.setting().unwrap_or(true)
    }

    /// Acts as if `--hold` was given, but keeps the default time limit of `--allow-lockout`.
    pub(crate) fn imply_hold(&mut self) {
        if self.allow_lockout && self.lifetime() == Lifetime::Lease(LOCKOUT_LEASE) {
            self.lease = Some(LOCKOUT_LEASE);
        }
        self.hold = true;
    }

    fn is_held(&self) -> bool {
        self.hold || !self.run.command.is_empty()
    }

    /// The time after which playdead heals a held fault. A flapping fault follows its schedule instead.
    pub(crate) fn held_for(&self) -> Option<Duration> {
        self.lease.filter(|_| self.is_held() && self.schedule().is_none())
    }

    /// Whether to skip the lockout check. A dry run skips it, except with `--at`.
    pub(crate) fn may_lock_out(&self) -> bool {
        self.allow_lockout || (self.dry_run && self.at.is_none())
    }

    /// The flapping schedule, if any.
    pub(crate) fn schedule(&self) -> Option<FlapSchedule> {
        let FlapArgs { up, down, cycles, jitter, .. } = self.flap;
        let (up, down) = up.zip(down)?;
        let seed = self.seed();
        Some(FlapSchedule { up, down, jitter: jitter.unwrap_or(0), seed, cycles, total: self.lease })
    }

    /// The seed for all random choices.
    pub(crate) fn seed(&self) -> u64 {
        self.seed.unwrap_or(self.random_seed.into())
    }

    /// The generated seed to print, if it is used. `is_random` is true if an option other than `--jitter` uses it.
    ///
    /// # Errors
    /// A seed was given, and nothing is random.
    pub(crate) fn new_seed(&self, is_random: bool) -> Result<Option<u32>, Usage> {
        match (self.seed, is_random || self.flap.jitter.is_some()) {
            (Some(_), false) => {
                Err(Usage("--seed has no effect without --per-connection, --jitter, --split or a-follower".into()))
            }
            (None, true) => Ok(Some(self.random_seed)),
            _ => Ok(None),
        }
    }
}

// The schedule of a flapping fault.
#[derive(Debug, Clone, Args)]
pub(crate) struct FlapArgs {
    /// Time that the peer is healthy in each cycle.
    ///
    /// Give both --up and --down to turn the fault on and off repeatedly. See `playdead flap --help`.
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "down")]
    #[arg(conflicts_with_all = ["hold", "at"])]
    #[arg(help_heading = FLAPPING)]
    pub(crate) up: Option<Duration>,
    /// Time that the fault is active in each cycle.
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "up", help_heading = FLAPPING)]
    pub(crate) down: Option<Duration>,
    /// Stop after this many cycles.
    ///
    /// By default, flapping continues until --for elapses, COMMAND exits or a signal arrives.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), requires = "up")]
    #[arg(help_heading = FLAPPING)]
    pub(crate) cycles: Option<u64>,
    /// Randomly vary --up and --down by up to this percentage (0 to 90).
    #[arg(long, value_name = "PERCENT", requires = "up")]
    #[arg(value_parser = clap::value_parser!(u8).range(0..=i64::from(FlapSchedule::MAX_JITTER)))]
    #[arg(help_heading = FLAPPING, hide_short_help = true)]
    pub(crate) jitter: Option<u8>,
    /// Stands for the word `flap` before the kind.
    #[arg(long, hide = true, requires = "up")]
    pub(crate) flap: bool,
}

// The command to run while a fault is active.
#[derive(Debug, Clone, Args)]
pub(crate) struct CommandArgs {
    /// Command whose exit ends the fault. Runs here, not in a --container (see --inside).
    ///
    /// By default, COMMAND runs in the network namespace where playdead was started, and playdead prints its own output
    /// to stderr. If playdead is killed, COMMAND and its descendants get SIGTERM, and SIGKILL after 2 seconds.
    ///
    /// If COMMAND fails, playdead passes on its exit code. Otherwise it exits with 3 if the fault had no hits or ended
    /// early, unless you give --no-require-hits.
    ///
    /// Start playdead without sudo to run COMMAND with your user, PATH and environment. playdead then manages the rules
    /// through `sudo playdead session`, which may prompt for a password on a terminal. If sudo refuses, playdead prints
    /// the sudoers line to add and exits with code 4. If an option needs a sudo prefix, it prints the command to run.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
    /// Run COMMAND as this user, without capabilities.
    ///
    /// Start playdead with sudo to use this option. By default, COMMAND runs as the user who invoked sudo or playdead.
    #[arg(long, value_name = "USER", requires = "command", help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) user: Option<String>,
    /// Run COMMAND with playdead's privileges.
    ///
    /// Start playdead with sudo to use this option. To run COMMAND in the target, use --inside instead.
    #[arg(long, requires = "command", conflicts_with = "user", help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) privileged: bool,
    /// Run COMMAND in the target's network namespace.
    ///
    /// COMMAND still runs as you and sees this host's files, but resolves names as the target does. Select exactly one
    /// target on this host, e.g. `dead-host etcd1 --node agent --inside -- ./test`. --then still runs here.
    ///
    /// Entering a namespace needs full sudo access. The sudoers rule for `playdead session` does not allow it.
    /// Without a sudo prefix, COMMAND gets sudo's resource limits and only the three standard streams, and Ctrl-C may
    /// reach only COMMAND, so that the fault lasts until COMMAND exits.
    #[arg(long, requires = "command")]
    pub(crate) inside: bool,
}

#[derive(Debug, Clone, Args)]
#[command(mut_arg("connects_to", |arg| arg.hide(true)))]
pub(crate) struct DeadHostArgs {
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
#[command(mut_arg("connects_to", |arg| arg.hide(true)))]
#[command(mut_arg("connections", |arg| arg.hide(true)))]
pub(crate) struct RebootedArgs {
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct DeadProcessArgs {
    /// Close established connections with fin or reset.
    ///
    /// The kernel of a killed process normally sends a FIN, and the client reads EOF. With reset, the client gets
    /// ECONNRESET.
    #[arg(long, value_enum, ignore_case = true, value_name = "HOW", default_value = "fin")]
    #[arg(hide_possible_values = true)]
    pub(crate) open_connections: OpenConnections,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
#[command(mut_arg("connections", |arg| arg.hide(true)))]
pub(crate) struct HushArgs {
    /// Shell command that stops the process once the fault is active.
    ///
    /// It runs with `sh -c`: as you, or as root with a sudo prefix. If it fails, the fault is healed.
    #[arg(long, value_name = "COMMAND", conflicts_with = "up")]
    pub(crate) then: Option<OsString>,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct HungProcessArgs {
    /// Listen backlog; when it is full, new connections time out.
    ///
    /// Each address and port accepts N + 1 connections and drops further SYNs. The default is the remaining backlog of
    /// the listening socket if it is in the target namespace, and 4096 otherwise.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=MAX_BACKLOG))]
    pub(crate) backlog: Option<u32>,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
#[command(mut_arg("connects_to", |arg| arg.hide(true)))]
pub(crate) struct UnreachableArgs {
    /// ICMP error to send.
    #[arg(long, value_enum, ignore_case = true, default_value = "host")]
    pub(crate) code: Code,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

#[derive(Debug, Clone, Args)]
#[command(mut_arg("connects_to", |arg| arg.hide(true)))]
#[command(mut_arg("connections", |arg| arg.hide(true)))]
pub(crate) struct LossyArgs {
    /// Percentage of packets to drop (0.01 to 100).
    #[arg(long, value_name = "PERCENT", value_parser = per_myriad)]
    pub(crate) percent: u32,
    /// Apply the percentage to whole connections.
    ///
    /// A selected connection loses all its packets for as long as it exists. Other connections lose none.
    #[arg(long)]
    pub(crate) per_connection: bool,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

impl LossyArgs {
    /// Builds the fault kind. With `--per-connection`, the seed selects the affected connections.
    pub(crate) fn kind(&self) -> Kind {
        #[expect(clippy::cast_possible_truncation, reason = "the kernel's hash takes 32 bits")]
        let seed = self.fault.commit.seed() as u32;
        let scope = if self.per_connection { LossScope::Connection { seed } } else { LossScope::Packet };
        Kind::Lossy(Loss { per_myriad: self.percent, scope })
    }
}

/// Parses a percentage into hundredths of a percent.
fn per_myriad(text: &str) -> Result<u32, String> {
    let share = text.parse().ok().filter(|share| *share != Percent::ZERO);
    share.map(Percent::per_myriad).ok_or_else(|| "expected a percentage from 0.01 to 100, in steps of 0.01".into())
}
