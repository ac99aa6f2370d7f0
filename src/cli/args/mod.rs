//! What can be typed. What it means is for the other modules to find out.

mod common;
mod fault;
mod lab;
mod partition;
mod probe;
mod quorum;
mod run;
mod storm;

use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use jiff::Timestamp;

use self::common::moment;
use crate::fault::time::duration;
use crate::fault::{Kind, Name, PeerSpec, verb};
pub(crate) use common::{PlaceArgs, TlsArgs};
pub(crate) use fault::{
    CommandArgs, CommitArgs, DeadProcessArgs, FaultArgs, HungProcessArgs, HushArgs, LossyArgs, UnreachableArgs,
};
pub(crate) use lab::LabArgs;
pub(crate) use lab::{LabVerb, Nodes, UpArgs};
pub(crate) use partition::PartitionArgs;
pub(crate) use probe::ProbeArgs;
pub(crate) use quorum::QuorumArgs;
pub(crate) use run::{PlayArgs, RunArgs};
pub(crate) use storm::StormArgs;

/// Make a machine or a process look dead to its clients, without stopping it.
///
/// Writes nftables rules into network namespaces, and removes them afterwards. Without a place, the rules are written
/// where playdead runs.
#[derive(Debug, Parser)]
#[command(name = "playdead", version, max_term_width = 100, subcommand_required = true, arg_required_else_help = true)]
#[command(after_help = "Examples:
  playdead dead-host 10.0.0.12 -- ./test
  playdead status
  playdead heal

Exit codes (with `-- COMMAND`, that of the command):
  0  done, and as expected
  1  failed
  2  wrong usage
  3  an expectation was not met
  4  rights or kernel support are missing")]
pub(crate) struct Cli {
    /// Print one JSON document instead of text.
    #[arg(long, global = true, display_order = 900)]
    pub(crate) json: bool,
    /// Log lookups, health checks, steps and commits to stderr.
    #[arg(short, long, global = true, display_order = 901)]
    pub(crate) verbose: bool,

    #[command(subcommand)]
    pub(crate) verb: Verb,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Drop all traffic to and from a host, including ARP and NDP, as if it had lost power.
    ///
    /// Senders see no error: connects and open connections time out by the timers of their own kernel.
    #[command(alias = "deadhost")]
    #[command(after_help = "Examples:
  playdead dead-host 10.0.0.12 -- ./test
  playdead dead-host 10.0.0.12 --for 30s
  playdead dead-host db1 --container client")]
    #[command(mut_arg("connects_to", |arg| arg.hide(true)))]
    DeadHost(FaultArgs),
    /// Refuse the ports of a process and end its connections, as if it had been killed.
    ///
    /// A new TCP connection is refused by RST, UDP by ICMP port unreachable. Open connections end at once by FIN, as
    /// after `kill -9`. Ping and other ports work.
    #[command(after_help = "Examples:
  playdead dead-process 10.0.0.12:2379 -- ./test
  playdead dead-process db1:5432 --open-connections reset --for 30s")]
    DeadProcess(DeadProcessArgs),
    /// Hide that a process is stopped: drop the RST, FIN and ICMP errors of its ports.
    ///
    /// For a process that is really stopped: on these ports, its machine then looks dead. Ping, SSH and other ports
    /// work. Make the fault first, and stop the process afterwards (--then COMMAND does both).
    #[command(after_help = "Examples:
  playdead hush 10.0.0.12:2379 --then \"systemctl stop etcd\"
  playdead hush db1:5432 --hold")]
    #[command(mut_arg("connections", |arg| arg.hide(true)))]
    Hush(HushArgs),
    /// Accept connections and acknowledge data, but never answer, as if the process hung.
    ///
    /// UDP gets no answer either. Once the accept queue of an address and port is full (--backlog), further SYNs are
    /// dropped.
    #[command(after_help = "Examples:
  playdead hung-process 10.0.0.12:2379 -- ./test
  playdead hung-process db1:5432 --backlog 10 --for 1m")]
    HungProcess(HungProcessArgs),
    /// Answer with ICMP errors, as a router does that cannot reach the host.
    ///
    /// Every packet to the peer gets an ICMP or ICMPv6 error. Packets from the peer are dropped.
    #[command(after_help = "Examples:
  playdead unreachable 10.0.0.12 -- ./test
  playdead unreachable 10.0.0.0/24 --code net --for 30s")]
    #[command(mut_arg("connects_to", |arg| arg.hide(true)))]
    Unreachable(UnreachableArgs),
    /// Lose a share of the packets, as a bad link does.
    ///
    /// Packets are lost in each direction. With --per-connection, a connection loses all of its packets or none, for as
    /// long as it lives.
    #[command(after_help = "Examples:
  playdead lossy 10.0.0.12 --percent 20 -- ./test
  playdead lossy db1 --percent 5 --per-connection --for 10m")]
    #[command(mut_arg("connects_to", |arg| arg.hide(true)))]
    #[command(mut_arg("connections", |arg| arg.hide(true)))]
    Lossy(LossyArgs),
    /// Reset open connections when they send, as a host does that has restarted.
    ///
    /// An idle connection notices nothing, as in reality. New connections work.
    #[command(after_help = "Examples:
  playdead rebooted 10.0.0.12 -- ./test
  playdead rebooted db1 --for 30s")]
    #[command(mut_arg("connects_to", |arg| arg.hide(true)))]
    #[command(mut_arg("connections", |arg| arg.hide(true)))]
    Rebooted(FaultArgs),
    /// Cut groups of nodes off from each other.
    ///
    /// The nodes are those of --nodes FILE, or of the lab. A node in two groups hears both. A node in no group is
    /// connected to all, like a client that reaches both sides. `status` and `heal NAME` know the partition by one
    /// name everywhere.
    #[command(after_help = "Examples:
  playdead partition etcd1 etcd2,etcd3 -- ./test
  playdead partition --isolate leader --for 30s --nodes cluster.toml
  playdead flap partition a b,c --up 10s --down 2s")]
    Partition(PartitionArgs),
    /// Make a fault come and go: `flap KIND PEER... --up D --down D`.
    ///
    /// Every kind of fault, and `partition`, takes --up and --down, and then comes and goes. With the word `flap` in
    /// front they are required.
    ///
    /// Begins with the fault. Ends after --cycles, after --for, with COMMAND, or at a signal, and then prints the
    /// planned and the actual times. Exits with 0 after a signal, too; with COMMAND, with its exit code. The fault
    /// also ends if this process is killed.
    #[command(override_usage = "playdead flap <KIND> <PEER>... --up <D> --down <D> [OPTIONS] [-- <COMMAND>...]")]
    #[command(after_help = "Examples:
  playdead flap dead-host 10.0.0.12 --up 10s --down 2s --cycles 5
  playdead flap lossy db1 --percent 30 --up 1s --down 1s -- ./test
  playdead flap dead-process --help")]
    Flap,
    /// Remove faults here and on the nodes of the lab, or in the given places.
    ///
    /// With names, only those faults, or the faults that are about that peer alone. Faults in other places stay, and
    /// are listed. Exits with 3 if a name matches nothing while other faults are active, or if a peer stays broken.
    ///
    /// A fault of `--hold` or `-- COMMAND` belongs to a process. That process and its COMMAND are told to end
    /// (SIGTERM), and all faults of that process end with it.
    #[command(alias = "undo")]
    #[command(after_help = "Examples:
  playdead heal
  playdead heal 10.0.0.12
  playdead heal --everywhere")]
    Heal(HealArgs),
    /// Extend the lease of a fault.
    #[command(after_help = "Examples:
  playdead renew split --for 5m
  playdead renew split --for 5m --nodes cluster.toml")]
    Renew(RenewArgs),
    /// List the active faults, as read from the kernel.
    ///
    /// A fault is marked STALE if a node has changed its address or a partition has lost its rules on some nodes,
    /// usually after a restart. Heal a stale fault and inject it again.
    #[command(aliases = ["list", "ls"])]
    #[command(after_help = "Examples:
  playdead status
  playdead status --json
  playdead status --watch --container client")]
    Status(StatusArgs),
    /// Look at a peer as a client does, or check that active faults look as they must.
    ///
    /// With PEER, tries TCP, UDP, ping, and open connections, and prints what came of each. With --expect, exits with
    /// 3 if the peer looks different.
    ///
    /// Without PEER, looks at the peers of all active faults. Exits with 3 if something differs or has expired, with 1
    /// if something could not be judged, else with 0. Faults that one look cannot judge (lossy, some with --direction)
    /// are shown with their counters.
    ///
    /// ICMP errors are rate-limited: where one is due and none comes, the look is repeated after 6 s.
    #[command(alias = "verify")]
    #[command(after_help = "Examples:
  playdead probe 10.0.0.12:2379 --expect dead-host
  playdead probe db1:5432 -- systemctl stop postgresql
  playdead probe")]
    Probe(ProbeArgs),
    /// Check whether each cluster member is live and has a quorum.
    ///
    /// Each member is checked from its own network and from any namespaces or nodes that you select. The answers are
    /// yes, no or unknown. A stopped container or a missing pod is shown as "not running".
    ///
    /// LIVE: the process responds. ABLE: the member reaches the peer ports of enough voters for a quorum, counting
    /// itself if it votes. QUORUM: its health check confirms a quorum (for etcd, by a linearizable read).
    ///
    /// The supported checks are etcd, zookeeper, consul, cockroachdb, patroni, nats, redis-sentinel, tcp, http and
    /// command (docs/health.md). Credentials are read from `ETCDCTL_USER` and `ETCDCTL_PASSWORD` for etcd, and from
    /// `REDISCLI_AUTH` for redis-sentinel.
    #[command(after_help = "Examples:
  playdead quorum
  playdead quorum --wait 30s --nodes cluster.toml
  playdead quorum etcd://10.0.0.12:2379")]
    Quorum(QuorumArgs),
    /// Run a scenario from a file, and keep a record.
    ///
    /// The whole scenario is validated before the first step. At the end, all faults are healed and paused, unplugged
    /// or killed nodes are restored, even if this process is killed. Faults on remote nodes do not need --for. Exits
    /// with 3 if an expectation is not met.
    #[command(after_help = "Examples:
  playdead run leader-isolated.toml --out record
  playdead run leader-isolated.toml --dry-run")]
    Run(RunArgs),
    /// Make random faults while a command runs, to search for bugs.
    ///
    /// One fault after the other, each on one member of the cluster, or between all of them. The same seed makes the
    /// same faults at the same times.
    #[command(after_help = "Examples:
  playdead storm --for 5m -- ./test
  playdead storm --kinds kill,pause --every 1s --seed 7 --out record --nodes cluster.toml -- ./test")]
    Storm(StormArgs),
    /// Restore what a `run` has left that was killed.
    #[command(hide = true)]
    Guard,
    /// Read requests as lines of JSON, and answer each with a line (docs/session.md).
    ///
    /// For test suites in any language, and for playdead on other machines. Faults without a lease are healed when
    /// the session ends, however it ends. A session starts no programs and reads no files.
    #[command(after_help = "Examples:
  echo '{\"do\":\"status\"}' | playdead session
  playdead session --netns client")]
    Session(PlaceArgs),
    /// Make hosts in network namespaces on this machine, with a real etcd cluster.
    #[command(after_help = "Examples:
  playdead lab up
  playdead lab exec agent -- etcdctl --endpoints etcd1:2379 member list
  playdead lab down")]
    Lab(LabArgs),
    /// Check what this kernel and your rights allow, and say how to fix what is missing.
    #[command(after_help = "Examples:
  playdead doctor
  playdead doctor --container client")]
    Doctor(PlaceArgs),
    /// Show what a kind of fault does, its rules, and what clients then see.
    #[command(after_help = "Examples:
  playdead explain dead-host
  playdead explain hush --json")]
    Explain {
        /// The kind of fault.
        #[arg(value_name = "KIND", value_parser = verb::ALL)]
        kind: String,
    },
    /// Print the man page or shell completions.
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

impl Verb {
    pub(crate) fn fault(&self) -> Option<FaultCommand<'_>> {
        let (kind, args, then) = match self {
            Self::DeadHost(args) => (Kind::DeadHost, args, None),
            Self::DeadProcess(args) => (Kind::DeadProcess(args.open_connections), &args.fault, None),
            Self::Hush(args) => (Kind::Hush, &args.fault, args.then.as_deref()),
            Self::HungProcess(args) => (Kind::HungProcess(args.backlog), &args.fault, None),
            Self::Unreachable(args) => (Kind::Unreachable(args.code), &args.fault, None),
            Self::Lossy(args) => (args.kind(), &args.fault, None),
            Self::Rebooted(args) => (Kind::Rebooted, args, None),
            _ => return None,
        };
        Some(FaultCommand { kind, args, then })
    }

    pub(crate) fn place(&self) -> PlaceArgs {
        let nodes_only = |nodes: &Option<PathBuf>| PlaceArgs { nodes: nodes.clone(), ..PlaceArgs::default() };
        match self {
            Self::Partition(args) => nodes_only(&args.nodes),
            Self::Run(args) => nodes_only(&args.play.nodes),
            Self::Storm(args) => nodes_only(&args.play.nodes),
            Self::Heal(args) => args.place.clone(),
            Self::Renew(args) => args.place.clone(),
            Self::Status(args) => args.place.clone(),
            Self::Probe(args) => args.place.clone(),
            Self::Quorum(args) => args.place.clone(),
            Self::Session(place) | Self::Doctor(place) => place.clone(),
            _ => self.fault().map(|fault| fault.args.place.clone()).unwrap_or_default(),
        }
    }

    pub(crate) fn tls(&self) -> Option<&TlsArgs> {
        Some(match self {
            Self::Probe(args) => &args.tls,
            Self::Quorum(args) => &args.tls,
            Self::Run(args) => &args.play.tls,
            Self::Storm(args) => &args.play.tls,
            _ => &self.fault()?.args.tls,
        })
    }
}

#[derive(Debug, Args)]
pub(crate) struct HealArgs {
    /// Do it at this time (2026-12-31T23:59:00Z), so that several machines change at once.
    #[arg(long, value_name = "TIME", value_parser = moment)]
    pub(crate) at: Option<Timestamp>,
    /// Names of faults, or peers [default: all faults].
    #[arg(value_name = "NAME|PEER", conflicts_with = "all", value_parser = fault_or_peer)]
    pub(crate) names: Vec<String>,
    /// All faults, which is also the default.
    #[arg(long)]
    pub(crate) all: bool,
    /// In every network namespace of this machine, whoever made the faults.
    #[arg(long)]
    pub(crate) everywhere: bool,
    /// How long to wait for processes that hold a fault.
    #[arg(long, value_name = "D", default_value = "10s", value_parser = duration)]
    pub(crate) wait: Duration,

    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RenewArgs {
    /// Do it at this time (2026-12-31T23:59:00Z), so that several machines change at once.
    #[arg(long, value_name = "TIME", value_parser = moment)]
    pub(crate) at: Option<Timestamp>,
    /// The name of the fault.
    #[arg(value_name = "NAME")]
    pub(crate) name: Name,
    /// How long it lasts from now on (500ms, 30s, 2m).
    #[arg(long = "for", value_name = "D", value_parser = duration)]
    pub(crate) lease: Duration,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Print it again every second, until interrupted.
    #[arg(long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Generate {
    /// Print the man page, or write one page for each command into a directory.
    #[command(after_help = "Examples:
  playdead generate man | man -l -
  playdead generate man --dir man")]
    Man {
        /// Write all pages into this directory.
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
    /// Print completions for a shell.
    #[command(after_help = "Examples:
  playdead generate completions bash
  playdead generate completions zsh")]
    Completions {
        /// The shell.
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
}

fn fault_or_peer(text: &str) -> Result<String, String> {
    let name = text.parse::<Name>();
    // Many ways lead to one address of IPv6.
    text.parse::<PeerSpec>().map(|peer| peer.canonical()).or_else(|_| name.map(|name| name.to_string()))
}
