//! Command-line arguments. The first paragraph of an option's doc comment must stand alone, because `-h` and a
//! summarized `--help` omit the rest. Only `playdead help SUBCOMMAND` and the man pages always show it.
//!
//! To start faster, clap builds only the arguments of the chosen subcommand. A doc comment on an `Args` struct would
//! then replace the subcommand's description, so those structs have plain comments.

mod check;
mod common;
mod drill;
mod drill_lab;
mod drill_leads;
mod drill_rounds;
mod drill_server;
mod fault;
mod groups;
mod hits;
mod kube;
mod lab;
mod list;
mod long_help;
pub(super) mod parse;
mod partition;
mod peers_file;
mod probe;
mod quorum;
mod run;
mod scope;
mod separator;
mod slow;
mod storm;
mod strict;
mod suggest;
mod synonyms;

use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, Parser, Subcommand};
use jiff::Timestamp;

use self::check::CheckArgs;
use self::common::moment;
use self::fault::{DeadHostArgs, RebootedArgs};
use self::kube::KubeArgs;
use self::list::{List, ListParser};
use self::slow::SlowArgs;
use crate::drill::DrillKind;
use crate::fault::time::duration;
use crate::fault::{Host, Kind, Name, PeerSpec, parse_names_or_peers, verb};
pub(crate) use common::{PlaceArgs, TlsArgs};
pub(crate) use drill::DrillArgs;
pub(crate) use fault::{
    CommandArgs, CommitArgs, DeadProcessArgs, FaultArgs, HungProcessArgs, HushArgs, LossyArgs, UnreachableArgs,
};
pub(crate) use hits::HitArgs;
pub(crate) use lab::LabArgs;
pub(crate) use lab::{LabVerb, Nodes, UpArgs};
pub(crate) use list::{entries, reject_trailing_comma};
pub(crate) use partition::PartitionArgs;
pub(crate) use probe::ProbeArgs;
pub(crate) use quorum::QuorumArgs;
pub(crate) use run::{PlayArgs, RunArgs};
pub(crate) use storm::StormArgs;

/// Make a host or process look dead to its clients, without stopping it.
///
/// playdead injects faults as nftables rules in a network namespace: the current one by default, or that of a
/// container, pod or node. It requires Linux 5.10 or later and is most exact on 5.16 or later.
///
/// Use `playdead SUBCOMMAND -h` for the common options, `playdead SUBCOMMAND --help` for all options, and
/// `playdead help SUBCOMMAND` for their details.
#[derive(Debug, Parser)]
#[command(name = "playdead", version, max_term_width = 100, subcommand_required = true, arg_required_else_help = true)]
#[command(subcommand_value_name = "SUBCOMMAND", subcommand_help_heading = "Subcommands")]
#[command(after_help = "Examples:
  playdead dead-host 10.0.0.12 -- ./test

playdead calls sudo itself, or prints the command to run if it needs a sudo prefix.
Exit codes: 0 success, 1 error, 2 invalid usage, 3 expectation not met,
4 missing privileges or kernel support. A failing COMMAND keeps its exit code.")]
#[command(after_long_help = "Examples:
  playdead dead-host 10.0.0.12 -- ./test
  playdead dead-process db1:5432 --for 30s
  playdead dead-host db1 --container app --inside -- ./test

playdead calls sudo itself for the rules, and runs COMMAND as you. Whatever needs a sudo prefix,
such as lab or a scenario on local nodes, exits with 4 and prints the command to run.

Exit codes (if `-- COMMAND` fails, its exit code is passed on):
  0  success
  1  error
  2  invalid usage
  3  expectation not met (e.g. a fault without hits, --expect)
  4  missing privileges or kernel support")]
pub(crate) struct Cli {
    /// Print the result as JSON.
    #[arg(long, global = true, display_order = 900)]
    pub(crate) json: bool,
    /// Print tips and details, and log each action to stderr.
    #[arg(short, long, global = true, display_order = 901)]
    pub(crate) verbose: bool,
    #[arg(long, global = true, display_order = 899, help = strict::GENERAL)]
    pub(crate) strict: bool,

    #[command(subcommand)]
    pub(crate) verb: Verb,
}

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub(crate) enum Verb {
    /// Simulate a host that lost power: drop all its traffic.
    ///
    /// Packets to and from the peer are dropped, including ARP and NDP. Clients get no reply, so new and established
    /// connections hang until they time out.
    ///
    /// A fault on a whole gateway (no port, every protocol) also stops the traffic that the gateway forwards.
    #[command(after_help = "Examples:
  playdead dead-host 10.0.0.12 -- ./test
  playdead dead-host db1 --container client --for 30s")]
    DeadHost(DeadHostArgs),
    /// Simulate a killed process: refuse and close its connections.
    ///
    /// On the given ports, new TCP connections get a RST and UDP datagrams get an ICMP port unreachable error.
    /// Established connections are closed immediately with a FIN, as after `kill -9`. The host still responds to ping
    /// and on other ports. If the process is in the target namespace, its other listening ports fail too.
    #[command(after_help = "Examples:
  playdead dead-process 10.0.0.12:2379 -- ./test
  playdead dead-process db1:5432 --open-connections reset --for 30s")]
    DeadProcess(DeadProcessArgs),
    /// Hide a process's exit, so clients time out as if its host died.
    ///
    /// When a process exits, its kernel notifies clients with FIN, RST and ICMP errors. This fault drops those packets
    /// on the given ports, so clients time out instead. Ping, SSH and other ports keep working.
    ///
    /// Inject the fault before you stop the process, or pass the stop command to --then.
    #[command(after_help = "Examples:
  sudo playdead hush 10.0.0.12:2379 --then 'systemctl stop etcd'
  playdead hush db1:5432 --hold")]
    Hush(HushArgs),
    /// Simulate a hung process: accept connections but never reply.
    ///
    /// TCP handshakes complete and data is acknowledged, but clients receive no TCP or UDP response. When the simulated
    /// accept queue is full (see --backlog), connection attempts time out.
    #[command(after_help = "The real process still receives and executes requests; only its replies are blocked.
Requests take effect: a write that times out may have been applied. Only SIGSTOP prevents that.

Examples:
  playdead hung-process 10.0.0.12:2379 -- ./test
  playdead hung-process db1:5432 --backlog 10 --for 1m")]
    HungProcess(HungProcessArgs),
    /// Simulate a routing failure: reply with ICMP errors.
    ///
    /// Packets to the peer are rejected with the ICMP or ICMPv6 error selected by --code. Packets from the peer are
    /// dropped.
    #[command(after_help = "Examples:
  playdead unreachable 10.0.0.12 -- ./test
  playdead unreachable 10.0.0.0/24 --code net --for 30s")]
    Unreachable(UnreachableArgs),
    /// Simulate a bad link: drop a percentage of packets.
    ///
    /// Packets are dropped at random, and the percentage applies to each direction separately. Use --per-connection to
    /// drop whole connections instead.
    #[command(after_help = "Examples:
  playdead lossy 10.0.0.12 --percent 20 -- ./test
  playdead lossy db1 --percent 5 --per-connection --for 10m")]
    Lossy(LossyArgs),
    /// Simulate a slow link: delay, throttle or damage packets.
    ///
    /// Give at least one of --delay, --rate, --duplicate, --corrupt and --mtu. Each option applies to each affected
    /// direction separately.
    ///
    /// playdead queues and forwards the packets itself, so it always stays in the foreground: until --for elapses,
    /// COMMAND exits, or a signal or `playdead heal` ends the fault. It then releases the queued packets and prints how
    /// many packets matched and how many it dropped. Killing playdead also removes the fault.
    ///
    /// Requires Linux 5.19 and /dev/net/tun.
    #[command(after_help = "Examples:
  playdead slow 10.0.0.12 --delay 100ms --delay-jitter 20ms -- ./test
  playdead slow db1:5432 --rate 1mbit --for 30s")]
    Slow(SlowArgs),
    /// Simulate a rebooted host: reset established connections.
    ///
    /// A connection that was open before the fault gets a RST the next time the client sends on it. As after a real
    /// reboot, idle clients are not notified and new connections succeed.
    #[command(after_help = "Examples:
  playdead rebooted 10.0.0.12 -- ./test
  playdead rebooted db1 --for 30s")]
    Rebooted(RebootedArgs),
    /// Split a cluster into groups that cannot reach each other.
    ///
    /// List the groups, or let --isolate or --split choose them. Nodes come from a nodes file, Docker Compose,
    /// Kubernetes or the lab. The partition has the same name on every node, so `playdead heal NAME` removes all of it.
    ///
    /// Cutting a node off from its gateway also stops the traffic routed through that gateway.
    #[command(after_help = "Examples:
  playdead partition etcd1 etcd2,etcd3 --node agent --inside -- ./test
  playdead partition --isolate leader --for 30s --nodes cluster.toml")]
    Partition(PartitionArgs),
    /// Turn a fault on and off repeatedly.
    ///
    /// KIND is any fault subcommand or `partition`, with its usual options. The fault is active for --down, then
    /// inactive for --up, and the cycle repeats. The word `flap` is optional when both options are given.
    ///
    /// Flapping stops after --cycles or --for, when COMMAND exits, or on a signal. playdead then prints how often the
    /// fault was active, the longest delay of a transition, and any skipped cycles. Killing playdead also removes the
    /// fault.
    ///
    /// With -v, it adds the planned and actual time of each transition. DELAY is how long after the planned time the
    /// rules were committed, and TIMER DELAY is the part of DELAY spent waiting for the timer to fire. Drift is the
    /// median DELAY of the last tenth of the transitions minus that of the first tenth.
    ///
    /// If COMMAND fails, playdead passes on its exit code. Otherwise it exits with 3 if the fault had no hits or ended
    /// early (see --no-require-hits), or if playdead stalled and failed to keep the fault active.
    #[command(override_usage = "playdead flap <KIND> [PEER]... --up <DURATION> --down <DURATION> [OPTIONS]")]
    #[command(after_help = "Examples:
  playdead flap dead-host 10.0.0.12 --up 10s --down 2s --cycles 5
  playdead flap partition a b,c --up 10s --down 2s --for 1m
  playdead flap dead-process --help")]
    Flap,
    /// Remove faults, and check that they had hits.
    ///
    /// By default, heal covers the current network namespace and the nodes of the lab. Faults in other namespaces are
    /// reported and stay active; select a target or use --everywhere to remove them.
    ///
    /// To heal a held fault, such as one with --hold or `-- COMMAND`, playdead sends SIGTERM to the process that holds
    /// it. This also ends its COMMAND, session or scenario and removes its other faults.
    ///
    /// After healing, playdead exits with 3 if a fault had no hits or was damaged or stale, or if a fault that you name
    /// had expired or was not active. Without names, having nothing to heal is no failure. Faults injected with
    /// --no-require-hits and single sides of a partition are not judged. In a cleanup step, add --no-require-hits.
    ///
    /// Even with that option, it exits with 3 if a given peer is still affected by a fault, or if a name matches no
    /// fault while others are active.
    #[command(after_help = "Examples:
  playdead heal outage
  playdead heal 10.0.0.12 --container client
  playdead heal --no-require-hits")]
    Heal(HealArgs),
    /// Set a new expiry time for a fault injected with --for.
    #[command(after_help = "Examples:
  playdead renew split --for 5m
  playdead renew split --for 5m --nodes cluster.toml")]
    Renew(RenewArgs),
    /// List active faults and their packet counters.
    ///
    /// Faults are read from the kernel. By default, status covers every network namespace on this host.
    ///
    /// STALE means that a node's address changed or that some nodes lost their partition rules, usually after a
    /// restart. Heal a stale fault and inject it again.
    #[command(after_help = "Examples:
  playdead status
  playdead status --watch --container client")]
    Status(StatusArgs),
    /// Test connectivity to a peer, or verify the active faults.
    ///
    /// With a peer, probe tries TCP, UDP and ping and prints each outcome. Add --expect to assert a kind of failure.
    ///
    /// Without a peer, probe checks each active fault. It exits with 3 if a fault behaves unexpectedly, is leaking
    /// traffic, has expired or cannot be verified, like a lossy fault; select other faults with --fault. It exits with
    /// 1 if a check is inconclusive. For slow faults, it checks only the minimum round-trip time.
    ///
    /// The kernel rate-limits ICMP errors, so a probe that misses an expected error is retried after 6 seconds.
    #[command(after_help = "Examples:
  playdead probe 10.0.0.12:2379 --expect dead-host
  sudo playdead probe db1:5432 -- systemctl stop postgresql")]
    Probe(ProbeArgs),
    /// Check whether each cluster member is live and has a quorum.
    ///
    /// Health checks run from each member's own network namespace and from any targets that you select. Each column
    /// shows yes, no or unknown. A stopped container or missing pod is shown as "not running".
    ///
    /// LIVE: the process responds.
    ///
    /// REACHES MAJORITY: the member can reach the peer ports of a majority of voters, counting itself if it votes.
    /// Scenario files and JSON call this `able`.
    ///
    /// QUORUM: the health check confirms a quorum (for etcd, with a linearizable read).
    ///
    /// The supported checks are etcd, zookeeper, consul, cockroachdb, patroni, nats, redis-sentinel, tcp, http and
    /// command; see docs/clusters.md#nodes-file. Credentials are read from `ETCDCTL_USER` and `ETCDCTL_PASSWORD` for
    /// etcd, from `CONSUL_HTTP_TOKEN` for consul, and from `REDISCLI_AUTH` or `VALKEYCLI_AUTH` for redis-sentinel.
    #[command(after_help = "Examples:
  playdead quorum --wait 30s --nodes cluster.toml
  playdead quorum etcd://10.0.0.12:2379")]
    Quorum(QuorumArgs),
    /// Test how a client copes with each kind of failure.
    #[command(long_about = drill::DESCRIPTION)]
    Drill(Box<DrillArgs>),
    /// Run a scenario file.
    ///
    /// The whole scenario is validated before the first step. When the run ends, even by SIGKILL, its faults are
    /// healed, processes left by its steps are stopped, and paused, unplugged or killed nodes are restored. Faults on
    /// remote nodes do not need --for.
    ///
    /// Exits with 3 if an expectation is not met, or if a fault had no hits or ended early.
    #[command(
        after_help = "Example scenarios are in scripts/scenarios of the source tree, and the .deb installs them in
/usr/share/doc/playdead/examples/scenarios.

Examples:
  sudo playdead run leader-isolated.toml --out record
  sudo playdead run leader-isolated.toml --dry-run"
    )]
    Run(RunArgs),
    /// Inject random faults while a command runs.
    ///
    /// Faults are injected one at a time. Each affects one cluster member or partitions the cluster. A quiet period at
    /// the end lets COMMAND verify its results. If the storm does not pass, playdead prints a command that replays
    /// the same planned faults. A record saved with --out always has that command.
    ///
    /// If no service of a Compose project has a health check, the storm affects all running services.
    #[command(after_help = "Examples:
  sudo playdead storm --for 5m -- ./test
  sudo playdead storm --kinds kill,pause --every 1s --seed 7 --out record -- ./test")]
    Storm(StormArgs),
    /// Clean up after a playdead that was killed.
    #[command(hide = true)]
    Guard,
    /// Run the COMMAND of an unprivileged playdead with --inside.
    #[command(hide = true)]
    Enter {
        /// Socket of the calling playdead.
        socket: Option<String>,
    },
    /// Run the drill of an unprivileged playdead.
    #[command(hide = true)]
    SudoDrill {
        /// Socket of the calling playdead.
        socket: Option<String>,
    },
    /// Serve JSON requests on stdin and stdout.
    ///
    /// Client libraries and remote nodes use this protocol. Each request and response is one line; see
    /// docs/json.md. Faults without a lease are healed when the session ends, even by SIGKILL. Requests
    /// cannot make root run programs or open paths that the caller chooses, unless root itself sets
    /// `PLAYDEAD_TRUST_CLIENT=1`.
    #[command(after_help = "Examples:
  echo '{\"do\":\"status\"}' | playdead session
  playdead session --netns client")]
    Session(PlaceArgs),
    /// Manage a local etcd test cluster in network namespaces.
    ///
    /// A lab has one node per etcd member (etcd1, etcd2, ...), an `agent` node for clients and a `switch` that connects
    /// them. Each node is a network namespace named LAB-NODE and can resolve the other nodes by name.
    #[command(after_help = "Examples:
  sudo playdead lab up
  sudo playdead lab exec agent -- etcdctl --endpoints etcd1:2379 member list
  playdead dead-host etcd1 --node agent --inside -- curl -m 2 etcd1:2379/health
  sudo playdead lab down")]
    Lab(LabArgs),
    /// Check kernel support, privileges and conflicting firewall rules.
    ///
    /// The kernel validates the rules of each fault kind without applying them. doctor also lists nftables chains,
    /// flowtables, legacy iptables tables and XDP programs that could interfere with a fault.
    ///
    /// The `kernel` finding shows the level of support. If an optional feature is missing, as on Linux 5.10 to 5.15,
    /// playdead uses fallback rules. doctor then reports each missing feature as `limited` and still exits with 0.
    ///
    /// Exits with 4 if privileges or a required kernel feature are missing. doctor never prompts for a sudo password.
    #[command(after_help = "Examples:
  playdead doctor
  playdead doctor --container client")]
    Doctor(PlaceArgs),
    /// Describe a fault kind and its effect on clients.
    ///
    /// With -v, also print example rules.
    #[command(after_help = "Examples:
  playdead explain dead-host
  playdead explain power-cycle -v
  playdead explain hush --json")]
    Explain {
        /// Fault kind or drill failure to describe.
        #[arg(value_name = "KIND", value_parser = explained_kinds())]
        kind: String,
    },
    /// Generate man pages or shell completions.
    #[command(after_help = "Examples:
  playdead generate completions bash
  playdead generate man --dir man")]
    Generate {
        #[command(subcommand)]
        what: Generate,
    },
}

/// A subcommand that injects a fault.
pub(crate) struct FaultCommand<'a> {
    pub(crate) kind: Kind,
    pub(crate) args: &'a FaultArgs,
    /// The command of `--then`.
    pub(crate) then: Option<&'a OsStr>,
}

fn explained_kinds() -> PossibleValuesParser {
    PossibleValuesParser::new(verb::ALL.into_iter().chain(DrillKind::COMPOSED.map(DrillKind::name)))
}

impl Verb {
    pub(crate) fn fault(&self) -> Option<FaultCommand<'_>> {
        let (kind, args, then) = match self {
            Self::DeadHost(args) => (Kind::DeadHost, &args.fault, None),
            Self::DeadProcess(args) => (Kind::DeadProcess(args.open_connections), &args.fault, None),
            Self::Hush(args) => (Kind::Hush, &args.fault, args.then.as_deref()),
            Self::HungProcess(args) => (Kind::HungProcess(args.backlog), &args.fault, None),
            Self::Unreachable(args) => (Kind::Unreachable(args.code), &args.fault, None),
            Self::Lossy(args) => (args.kind(), &args.fault, None),
            Self::Slow(args) => (Kind::Slow(args.shape()), &args.fault, None),
            Self::Rebooted(args) => (Kind::Rebooted, &args.fault, None),
            _ => return None,
        };
        Some(FaultCommand { kind, args, then })
    }

    pub(crate) fn fault_args_mut(&mut self) -> Option<&mut FaultArgs> {
        match self {
            Self::DeadHost(DeadHostArgs { fault })
            | Self::DeadProcess(DeadProcessArgs { fault, .. })
            | Self::Hush(HushArgs { fault, .. })
            | Self::HungProcess(HungProcessArgs { fault, .. })
            | Self::Unreachable(UnreachableArgs { fault, .. })
            | Self::Lossy(LossyArgs { fault, .. })
            | Self::Slow(SlowArgs { fault, .. })
            | Self::Rebooted(RebootedArgs { fault }) => Some(fault),
            _ => None,
        }
    }

    /// Passes the global `--strict`, or its variable, to the subcommand.
    pub(crate) fn set_strict(&mut self, is_strict: bool) {
        match self {
            Self::Partition(args) => args.commit.strict = is_strict,
            Self::Heal(args) => args.strict = is_strict,
            Self::Probe(args) => args.strict = is_strict,
            Self::Quorum(args) => args.strict = is_strict,
            Self::Run(args) => args.play.strict = is_strict,
            Self::Storm(args) => args.play.strict = is_strict,
            Self::Drill(args) => args.strict = is_strict,
            _ => {
                if let Some(args) = self.fault_args_mut() {
                    args.commit.strict = is_strict;
                }
            }
        }
    }

    pub(crate) fn place(&self) -> PlaceArgs {
        let nodes_only = |nodes: &Option<PathBuf>, kube: &KubeArgs, checks: &CheckArgs| PlaceArgs {
            checks: checks.clone(),
            nodes: nodes.clone(),
            kube: kube.clone(),
            ..PlaceArgs::default()
        };
        match self {
            Self::Partition(args) => nodes_only(&args.nodes, &args.kube, &args.checks),
            Self::Run(args) => nodes_only(&args.play.nodes, &args.play.kube, &args.play.checks),
            Self::Storm(args) => nodes_only(&args.play.nodes, &args.play.kube, &args.play.checks),
            Self::Drill(args) => args.place.clone(),
            Self::Heal(args) => args.place.clone(),
            Self::Renew(args) => args.place.clone(),
            Self::Status(args) => args.place.clone(),
            Self::Probe(args) => args.place.clone(),
            Self::Quorum(args) => args.place.clone(),
            Self::Session(place) | Self::Doctor(place) => place.clone(),
            _ => self.fault().map_or_default(|fault| fault.args.place.clone()),
        }
    }

    /// The peers and exceptions, without literal addresses and prefixes.
    pub(crate) fn named_peers(&self) -> Vec<PeerSpec> {
        let (peers, filters) = match self {
            Self::Drill(args) => {
                let request = args.fault_request();
                (request.peers, [request.with, request.except].concat())
            }
            Self::Probe(args) => (args.peers().into(), Vec::new()),
            _ => self.fault().map_or_default(|fault| (fault.args.peers(), fault.args.filters())),
        };
        peers.iter().chain(&filters).filter(|peer| !matches!(peer.host, Host::Net(_))).cloned().collect()
    }

    pub(crate) fn tls(&self) -> Option<&TlsArgs> {
        Some(match self {
            Self::Probe(args) => &args.tls,
            Self::Quorum(args) => &args.tls,
            Self::Partition(args) => &args.tls,
            Self::Drill(args) => &args.tls,
            Self::Run(args) => &args.play.tls,
            Self::Storm(args) => &args.play.tls,
            _ => &self.fault()?.args.tls,
        })
    }
}

const HEAL_CLEANUP_HELP: &str = "Only clean up: do not fail if a fault had no hits or is gone";
const HEAL_REQUIRE_HELP: &str = "Also judge faults injected with --no-require-hits, and one side of a partition";

#[derive(Debug, Args)]
#[command(mut_args(strict::described(strict::HEAL)))]
#[command(mut_arg("no_require_hits", |arg| arg.help(HEAL_CLEANUP_HELP).long_help(None)))]
#[command(mut_arg("require_hits", |arg| arg.help(HEAL_REQUIRE_HELP)))]
pub(crate) struct HealArgs {
    /// Fault names or peers to heal [default: all faults].
    ///
    /// A peer selects the faults that affect only that peer.
    #[arg(value_name = "NAME|PEER", value_parser = ListParser(parse_names_or_peers))]
    pub(crate) names: Vec<List<String>>,
    /// Heal faults in every network namespace on this host.
    ///
    /// This includes faults injected by other users.
    #[arg(long)]
    pub(crate) everywhere: bool,
    #[command(flatten)]
    pub(crate) hits: HitArgs,
    /// The global `--strict`, or its variable.
    #[arg(skip)]
    pub(crate) strict: bool,
    /// Timeout for a process to release its fault.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub(crate) wait: Duration,
    /// Wait until this time before healing.
    ///
    /// Use an RFC 3339 timestamp such as 2026-12-31T23:59:00Z. Hosts with synchronized clocks that are given the same
    /// time change together.
    #[arg(long, value_name = "TIME", value_parser = moment, hide_short_help = true)]
    pub(crate) at: Option<Timestamp>,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RenewArgs {
    /// Fault name, as shown by `playdead status`.
    #[arg(value_name = "NAME")]
    pub(crate) name: Name,
    /// New lifetime, counted from now (e.g. 30s, 2m).
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    pub(crate) lease: Duration,
    /// Wait until this time before renewing.
    ///
    /// Use an RFC 3339 timestamp such as 2026-12-31T23:59:00Z. Hosts with synchronized clocks that are given the same
    /// time change together.
    #[arg(long, value_name = "TIME", value_parser = moment, hide_short_help = true)]
    pub(crate) at: Option<Timestamp>,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Refresh every second until interrupted.
    #[arg(long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Generate {
    /// Generate man pages.
    ///
    /// Prints playdead(1) to stdout unless --dir is given.
    #[command(after_help = "Examples:
  playdead generate man | man -l -
  playdead generate man --dir man")]
    Man {
        /// Write one page per subcommand to this directory.
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
    /// Print a shell completion script.
    #[command(after_help = "Examples:
  playdead generate completions bash
  playdead generate completions zsh")]
    Completions {
        /// Shell to generate the script for.
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_kind_has_a_subcommand() {
        for kind in Kind::PLAIN {
            let required: &[&str] = match kind {
                Kind::Lossy(_) => &["--percent", "20"],
                Kind::Slow(_) => &["--delay", "100ms"],
                _ => &[],
            };
            let mut cli = Cli::try_parse_from([&["playdead", kind.verb(), "10.0.0.2:80"], required].concat()).unwrap();
            assert_eq!(cli.verb.fault().map(|fault| fault.kind), Some(kind));
            assert!(cli.verb.fault_args_mut().is_some(), "{kind}");
        }
    }
}
