//! `playdead drill`.

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Arg, Args, ValueEnum};

use super::common::{PlaceArgs, TlsArgs};
use super::drill_lab::DrillLabArgs;
use super::drill_leads::{DrillLeadsArgs, check_command};
use super::drill_server::{DrillServerArgs, SERVER};
use super::list::{List, ListParser, Trimmed, entries};
use super::scope::{SCOPE_HELP, SCOPE_LONG_HELP, parse_scope};
use super::strict;
use crate::drill::{Coordinator, DrillKind, EngineChoice, Judge, LabConditions, PairPlan, Pattern, Plan, Request};
use crate::error::Usage;
use crate::fault::time::duration;
use crate::fault::{
    FaultRequest, Host, Kind, Members, PeerSpec, Ports, ProgramScope, parse_hosts, parse_list, parse_peers,
};
use crate::id::ProcessId;

const CLIENT: &str = "Client";
const FILTERS: &str = "Traffic filters and safety checks";

const EXAMPLES: &str = "Examples:
  playdead drill --etcd --request ./works.sh -- ./service
  playdead drill --server 'redis-server --protected-mode no --dir $PLAYDEAD_WORK' \\
    --ttl 10s --leads ./is-leader.sh -- ./service
  playdead drill db1:5432 --down 10s --notice-within 5s --recover-within 5s -- ./client";

const PEER_LONG_HELP: &str = "\
Server that appears to fail, as HOST:PORT or any peer of a fault. dead-process and hung-process need a port. A role, \
such as leader, is resolved again for each round.";

const KINDS_HELP: &str = "Failures to test, e.g. dead-host,power-cycle";
const KINDS_DETAILS: &str = "\
The default is dead-process, hung-process, dead-host, forgotten and power-cycle. slow is also available.

forgotten drops the packets of open connections, like a NAT that has lost its state. By default, it is skipped if a \
command or service keeps no connection between operations. power-cycle is a host that hangs, dies and returns without \
its connections. `playdead explain KIND` describes each of these failures.

--server adds two rounds to the default. In start-alone, the client starts while the server is dead; it may wait, but \
must not exit. In dead-behind-proxy, the server is dead, and its ports accept each connection and close it at once.

--etcd has its own rounds. By default, it runs all except restore in the private cluster, and those up to all-restart \
on your own cluster. It leaves out all-restart if a member without its own kill command would lose its data, as on a \
tmpfs. long-outage and restore need the private cluster. The start rounds need COMMAND, and always run last:";
const PAIR_KINDS: &str = "\
--leads has its own rounds, in which the server is that of --server, or etcd. Only they run by default, unless you \
combine --etcd with --request:";

#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
#[derive(Debug, Clone, Args)]
#[command(after_help = EXAMPLES)]
#[command(mut_args(strict::described(strict::DRILL)), mut_args(let_last_value_win))]
pub(crate) struct DrillArgs {
    /// Server that appears to fail, as HOST:PORT.
    #[arg(value_name = "PEER", required_unless_present_any = ["etcd", "server", "leads"])]
    #[arg(value_parser = ListParser(parse_peers), long_help = PEER_LONG_HELP)]
    peers: Vec<List<PeerSpec>>,
    /// The client or service (after --). Runs here, unless --inside is given.
    #[arg(last = true, required_unless_present_any = ["request", "leads"], value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
    /// Test a service with this http:// URL or shell command.
    ///
    /// drill sends requests without waiting for earlier ones. A 2xx status is a success, and so is 3xx if the service
    /// also redirects without a fault. Another status or a refusal is an error, and no reply is a hang. --ok and
    /// --error apply to the body.
    ///
    /// A shell command, such as `curl -f` for HTTPS, is judged by its exit code. Leave out its timeout, which would
    /// count as the service's error.
    ///
    /// COMMAND is the service, and its output is not judged. Without COMMAND, drill tests a running service, so damage
    /// can carry over between rounds.
    ///
    /// With --etcd, the best request writes a new key, deletes the old one, and waits until the service shows both
    /// changes.
    #[arg(long, value_name = "URL|COMMAND", conflicts_with = "judge")]
    pub(crate) request: Option<Request>,
    /// Interval between requests, shorter than --down [default: 200ms].
    ///
    /// Without this option, a slow shell command is started no faster than it ran in the round without a fault.
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "request", hide_short_help = true)]
    pub(crate) every: Option<Duration>,
    /// Number of parallel rounds [default: 1; automatic with --leads].
    ///
    /// With --server or --etcd, each job has its own server or cluster, copy of the service, loopback and
    /// `$PLAYDEAD_WORK`. If two jobs write the same file, drill falls back to one job. Several jobs are faster, but can
    /// miss damage that builds up over the rounds with one copy. To limit that, --etcd keeps all outages in one job and
    /// adds the round in-a-row. Your own etcd cluster allows only one job.
    ///
    /// With PEER and several jobs, each round gets its own `--scope command`, so the fault must be in the namespace
    /// where COMMAND runs. The clients must not bind the same port or share data, and you cannot use --request or
    /// another scope.
    #[arg(short, long, value_name = "N", hide_short_help = true)]
    pub(crate) jobs: Option<NonZeroUsize>,
    #[arg(long, value_parser = kind_names(), ignore_case = true, value_name = "KIND", value_delimiter = ',')]
    #[arg(help = KINDS_HELP, long_help = kinds_long_help(), hide_possible_values = true)]
    pub(crate) kinds: Vec<String>,
    /// Known failures: rounds that run, but may fail.
    ///
    /// Takes the same names as --kinds, and can be repeated. If the client or its request makes such a round FAILED or
    /// UNTESTED, the row says "(accepted)" and the exit code is unaffected. This also excuses a new bug in that round.
    /// The report's last line names the accepted rounds that now pass.
    ///
    /// A problem with the test itself still fails the drill, such as an unhealthy cluster, a fault that missed, or a
    /// later round that could not run.
    ///
    /// Without --kinds, these rounds are added to the default ones. With --kinds, only its rounds run.
    #[arg(long, value_parser = kind_names(), ignore_case = true, value_name = "ROUND", value_delimiter = ',')]
    #[arg(hide_possible_values = true)]
    pub(super) accept: Vec<String>,
    /// How long each fault lasts [default: 20s].
    ///
    /// drill extends a fault if it needs more time to check --notice-within, --max-gap or --stuck-within. power-cycle
    /// adds up to 1s in which the host is dead.
    ///
    /// The default is the longer of --notice-within and --max-gap plus 5s, and at least 10s without --etcd. A value
    /// below 15s lowers the default limit.
    ///
    /// With --etcd, the fault lasts this long even if the round has already failed.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) down: Option<Duration>,
    /// The global `--strict`, or its variable.
    #[arg(skip)]
    pub(crate) strict: bool,
    /// Longest allowed hang, e.g. until the first error [default: 15s].
    ///
    /// A long-running client that sends requests must report a success or an error this often for as long as the fault
    /// lasts. The reader of a stream, such as a watch, may stay silent once it has reported an error or closed its
    /// connection. No run or request may stay stuck for longer, nor a connection from before the fault; see also
    /// --stuck-within.
    ///
    /// The limit must not exceed --down, so a client that hangs until the heal always fails.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) notice_within: Option<Duration>,
    /// Fail a round if recovery after the heal takes longer than this.
    ///
    /// It also applies to each stuck run, request or connection. Without this option, the limit is --timeout.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) recover_within: Option<Duration>,
    /// Require a failover: longest allowed time between two successes.
    ///
    /// A round fails if its LONGEST GAP exceeds the limit, if the client has no success under the fault, or if errors
    /// keep returning between its successes. The client must also receive data from another server this often, or the
    /// round is UNTESTED. Add --allow-offline for a service that must keep answering without any server.
    ///
    /// The limit must not exceed --down. Without it, a client that only reports errors until the heal passes as
    /// "ok, down throughout".
    ///
    /// With --etcd, this option sets the limit for gaps, errors, stuck connections and recovery, which is 15s by
    /// default. --notice-within, --recover-within and --stuck-within then change only their own part.
    ///
    /// With --leads, two copies may be without a leader for the TTL plus this limit.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) max_gap: Option<Duration>,
    /// How long a connection may be stuck.
    ///
    /// The default is --notice-within under the fault, and --recover-within after it.
    ///
    /// Use this if a connection, such as a driver's monitor, may wait longer than the client's operations.
    ///
    /// The limit may exceed --down. The fault then lasts until the client has given up the connections from before it,
    /// or one of them exceeds the limit.
    #[arg(long, value_name = "DURATION", value_parser = duration, hide_short_help = true)]
    pub(crate) stuck_within: Option<Duration>,
    /// Delay in each direction for `--kinds slow` [default: 500ms].
    #[arg(long, value_name = "DURATION", value_parser = duration, hide_short_help = true)]
    pub(crate) delay: Option<Duration>,
    /// Save a record of the run in this new or empty directory.
    ///
    /// It contains the report in summary.md, junit.xml with one test case per round, timeline.svg, and the output of
    /// the client and of --server.
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    /// Print the rounds and their rules without running them.
    ///
    /// For power-cycle, this omits the hung-process fault that comes first. Roles show their current nodes. With --etcd
    /// or --server, only the rounds are listed.
    #[arg(long, hide_short_help = true)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) own_server: DrillServerArgs,
    /// Test a service against losing etcd, in a private cluster or at URL.
    ///
    /// Without URL, drill starts three members, runs COMMAND beside them, and removes them when it exits. This needs
    /// full sudo access and an installed etcd. COMMAND has its own loopback, and reaches other servers only through
    /// --forward. In this cluster, hung-process really stops the member, and a round is UNTESTED if watches or keys
    /// with a lease stay missing.
    ///
    /// If COMMAND is `docker run` or `podman run`, drill gives the container its network, variables and files. Build or
    /// pull the image first. The request runs on this host, and reaches the container's own port on 127.0.0.1.
    ///
    /// To use your own cluster, give `--etcd=etcd://HOST:2379`, or add --nodes, --compose or --kube. no-quorum and
    /// election need nodes for at least three members, and all-restart really kills them. Instead of COMMAND, you can
    /// name a running service with --scope or --container, and test it with --request.
    ///
    /// The service and the checks get the members in `ETCD_ENDPOINTS` and `ETCDCTL_ENDPOINTS`, as comma-separated
    /// HOST:PORT without a scheme. Faults on the service's connections do not affect the checks. The service and the
    /// checks share the temporary directory `$PLAYDEAD_WORK`.
    ///
    /// The service must work again within 15s (--max-gap) of losing a member. If it loses all members, it must stay up,
    /// and work again within that limit after the heal. --kinds describes the rounds. COMMAND must work a second time,
    /// because drill restarts the service for the start rounds, and after a round that has left it broken.
    #[arg(long, value_name = "URL", num_args = 0..=1, value_parser = etcd_url, help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "delay", "with", "connects_to"])]
    #[expect(clippy::option_option, reason = "that is how clap declares an optional value")]
    pub(crate) etcd: Option<Option<String>>,
    /// Shell command to run once before the service, e.g. to create keys.
    ///
    /// It runs once per job, when the server or the cluster is up, with the same variables and user as the checks.
    /// drill exits with 1 if it fails or exceeds --timeout. Background processes in its process group end with it.
    /// drill never revokes its etcd leases.
    ///
    /// Use it for the commands of a start script that need the server or etcd, because start-alone runs that script
    /// without them.
    ///
    /// With --leads, it runs on copy1's host before each round of --leads, and copy2 gets a copy of the files that it
    /// leaves in `$PLAYDEAD_WORK`.
    #[arg(long, value_name = "COMMAND", value_parser = check_command, help_heading = SERVER, hide_short_help = true)]
    pub(crate) setup: Option<String>,
    /// Shell command that must succeed whenever etcd has a quorum.
    ///
    /// For example, check that the service never claims a lock that etcd has given away. Failures during an election or
    /// a restart do not count. Once drill has stopped the service or ended its lease, they do not count until the
    /// service works again.
    #[arg(long, value_name = "COMMAND", requires = "etcd", value_parser = check_command, help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "server"], hide_short_help = true)]
    pub(crate) always: Option<String>,
    /// Shell command that must succeed once all etcd members are lost.
    ///
    /// For example, check that a primary has stopped taking writes. It must succeed in all-refused, all-silent and
    /// long-outage, from the limit (15s, or --max-gap) until the heal. The service's lease should therefore be shorter
    /// than the limit.
    #[arg(long, value_name = "COMMAND", requires = "etcd", value_parser = check_command, help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "server"], hide_short_help = true)]
    pub(crate) when_alone: Option<String>,
    /// Engine of a start script.
    ///
    /// drill adds its options to each `docker run` or `podman run` that COMMAND calls through the PATH, and starts
    /// again at the first. Name the engine to skip that restart and leave the other engine alone. With none, drill
    /// leaves all calls alone.
    ///
    /// This option applies to the service, not to --server.
    #[arg(long, value_enum, ignore_case = true, requires = "command", help_heading = SERVER, hide_short_help = true)]
    pub(crate) engine: Option<EngineChoice>,
    #[command(flatten)]
    pub(crate) lab: DrillLabArgs,
    #[command(flatten)]
    pub(crate) pair: DrillLeadsArgs,
    /// Lines that are successes [default: stdout].
    ///
    /// The pattern applies to stdout and stderr, after colors are removed. Other lines on stdout are then ignored. A
    /// command that exits must print a matching line in each run.
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true, help_heading = CLIENT)]
    pub(crate) ok: Option<Pattern>,
    /// Lines that are errors [default: stderr].
    ///
    /// The pattern applies to stdout and stderr, and takes precedence over --ok. Other lines on stderr are then
    /// ignored, unless they match --ok. A match also fails a run of a command that exits.
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true, help_heading = CLIENT)]
    pub(crate) error: Option<Pattern>,
    /// Run COMMAND in the target's network namespace.
    ///
    /// COMMAND still sees this host's files. Prefer this option to `docker exec`, whose process playdead cannot stop.
    #[arg(long, help_heading = CLIENT)]
    pub(crate) inside: bool,
    /// Accept that a long-running client exits under a fault.
    ///
    /// Use this for a client that a supervisor restarts. The exit then counts as an ordinary error.
    ///
    /// Without this option, --etcd fails the round, and starts the service again before the next one.
    #[arg(long, help_heading = CLIENT)]
    pub(crate) allow_restart: bool,
    /// Accept that the client works without any server, as from a cache.
    ///
    /// Otherwise, successes under a fault need data from another server, or the round is UNTESTED.
    ///
    /// With --etcd, this also accepts missing watches, watches that get no events, missed changes, missing keys with a
    /// lease, and a lease that outlasts long-outage.
    #[arg(long, help_heading = CLIENT, hide_short_help = true)]
    pub(crate) allow_offline: bool,
    /// Override the detected client type.
    ///
    /// Use exit-code for a command that prints on stdout and runs for longer than --down.
    #[arg(long, value_enum, ignore_case = true, value_name = "BY", help_heading = CLIENT, hide_short_help = true)]
    pub(crate) judge: Option<Judge>,
    /// Time without an error or a stall that counts as working [default: 1s].
    ///
    /// Applies before each fault and to the recovery. It is not part of the measured times. With --etcd, the default is
    /// 2s, and drill adds the limit (--max-gap) to it before each start round and after the last round.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    #[arg(help_heading = CLIENT, hide_short_help = true)]
    pub(crate) settle: Option<Duration>,
    /// How long to wait for the client to work or to recover [default: 30s].
    ///
    /// The default is --down if that is longer. The wait for a recovery is never shorter than --recover-within.
    ///
    /// With --etcd, a round ends as UNTESTED once drill's own pauses in it add up to more than this.
    ///
    /// With --leads, this is also how long the first copy may take to become the leader.
    #[arg(long, value_name = "DURATION", value_parser = duration, help_heading = CLIENT, hide_short_help = true)]
    pub(crate) timeout: Option<Duration>,
    /// Run COMMAND as this user, without capabilities.
    ///
    /// By default, COMMAND runs as the user who invoked sudo or playdead. With this option or --privileged, it does not
    /// get your PATH and variables. Without --etcd or --server, both options need a sudo prefix.
    #[arg(long, value_name = "USER", help_heading = CLIENT, hide_short_help = true)]
    pub(crate) user: Option<String>,
    /// Run COMMAND with playdead's privileges.
    #[arg(long, conflicts_with = "user", help_heading = CLIENT, hide_short_help = true)]
    pub(crate) privileged: bool,
    #[arg(long, value_name = "PROGRAM", value_parser = parse_scope, help = SCOPE_HELP, long_help = SCOPE_LONG_HELP)]
    #[arg(help_heading = FILTERS, hide_short_help = true)]
    scope: Option<ProgramScope>,
    /// Only traffic between the peers and these addresses.
    ///
    /// For example, with `drill db1:5432 --with app1 --node db1`, db1 fails only for app1, while its other clients
    /// still reach it. Accepts addresses, CIDR prefixes, host names and nodes, without a port.
    #[arg(long, value_name = "ADDR", num_args = 1.., value_parser = ListParser(parse_hosts))]
    #[arg(help_heading = FILTERS, hide_short_help = true)]
    with: Vec<List<PeerSpec>>,
    /// Spare traffic to and from these addresses or ports.
    #[arg(long, value_name = "ADDR[:PORT]", num_args = 1.., value_parser = ListParser(parse_peers))]
    #[arg(help_heading = FILTERS, hide_short_help = true)]
    except: Vec<List<PeerSpec>>,
    /// Ports that the server connects to, if playdead cannot detect them.
    ///
    /// Applies to dead-process and hung-process.
    #[arg(long, value_name = "PORT", num_args = 1.., value_parser = ListParser(parse_list::<Ports>))]
    #[arg(help_heading = FILTERS, hide_short_help = true)]
    connects_to: Option<Vec<List<Ports>>>,
    /// Allow blocking your SSH connection, default gateway or DNS server.
    #[arg(long, help_heading = FILTERS, hide_short_help = true)]
    allow_lockout: bool,
    /// Allow targeting a container that uses the host's network.
    #[arg(long, help_heading = FILTERS, hide_short_help = true)]
    allow_host_network: bool,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

/// Lets the caller of a script override the script's values. A repeated command stays an error, because it would
/// silently replace a check.
fn let_last_value_win(argument: Arg) -> Arg {
    let Some([value_name]) = argument.get_value_names() else { return argument };
    if !["DURATION", "N", "DIR"].contains(&value_name.as_str()) {
        return argument;
    }
    let id = argument.get_id().clone();
    argument.overrides_with(id)
}

fn kind_names() -> Trimmed<PossibleValuesParser> {
    let mut names: Vec<_> = DrillKind::value_variants().iter().filter_map(ValueEnum::to_possible_value).collect();
    for plan in Plan::all(true) {
        if !names.iter().any(|name| name.get_name() == plan.name) {
            names.push(PossibleValue::new(plan.name).help(plan.help));
        }
    }
    names.extend(PairPlan::all().map(|plan| PossibleValue::new(plan.name).help(plan.help)));
    Trimmed(names.into())
}

fn kinds_long_help() -> String {
    let rounds: Vec<_> = Plan::all(true).iter().map(|plan| format!("  {:19}{}", plan.name, plan.help)).collect();
    let pair_rounds: Vec<_> = PairPlan::all().map(|pair| format!("  {:19}{}", pair.name, pair.help)).collect();
    format!("{KINDS_HELP}.\n\n{KINDS_DETAILS}\n{}\n\n{PAIR_KINDS}\n{}", rounds.join("\n"), pair_rounds.join("\n"))
}

/// Returns the `HOST:PORT` of the URL.
fn etcd_url(text: &str) -> Result<String, String> {
    match text.parse::<PeerSpec>().map(|peer| peer.host) {
        Ok(Host::Etcd { endpoint, which: Members::All }) => Ok(endpoint),
        Err(error) if text.starts_with("etcd://") => Err(error),
        _ => Err("expected etcd://HOST:PORT with a member's client port; put `--` before a COMMAND".into()),
    }
}

impl DrillArgs {
    /// Refuses the options that this kind of drill does not have.
    pub(crate) fn check(&self) -> Result<(), Usage> {
        let has_leads = self.pair.leads.is_some();
        if self.coordinator().is_none() {
            let options = [
                ("--leads", has_leads),
                ("--setup", self.setup.is_some()),
                ("--forward", !self.own_server.forward.is_empty()),
                ("--engine", self.engine.is_some()),
            ];
            if let Some((option, _)) = options.into_iter().find(|(_, is_given)| *is_given) {
                let instead = if self.peers.is_empty() { "" } else { " instead of PEER" };
                return Err(Usage(format!("{option} needs --etcd or --server COMMAND{instead}")));
            }
        }
        if has_leads && self.command.is_empty() {
            return Err(Usage("--leads starts two copies of the service, so it needs `-- COMMAND`".into()));
        }
        if self.has_server() {
            if self.command.is_empty() {
                return Err(Usage("--server starts the service in a private lab, so it needs `-- COMMAND`".into()));
            }
            if has_leads && self.pair.ttl.is_none() {
                return Err(Usage(
                    "--leads with --server needs --ttl, the longest time that the server keeps a silent leader's lock"
                        .into(),
                ));
            }
            if has_leads && self.request.is_some() {
                return Err(Usage(
                    "with --server, --request and --leads cannot be combined; run a drill for each".into(),
                ));
            }
        }
        self.own_server.check()
    }

    pub(crate) fn has_server(&self) -> bool {
        self.own_server.server.is_some()
    }

    /// Whether the rounds are those of `drill PEER`.
    pub(crate) fn has_peer_rounds(&self) -> bool {
        self.etcd.is_none() && self.pair.leads.is_none()
    }

    pub(super) fn coordinator(&self) -> Option<Coordinator> {
        if self.has_server() { Some(Coordinator::Server) } else { self.etcd.as_ref().map(|_| Coordinator::Etcd) }
    }

    pub(crate) fn lab_conditions(&self) -> LabConditions {
        self.lab.conditions(&self.own_server.forward)
    }

    /// The number of hosts for copies in a lab of the rounds with one copy. Without any, the service runs on the agent.
    pub(crate) fn copy_hosts(&self) -> u8 {
        if self.pair.leads.is_some() { 2 } else { 0 }
    }

    /// `None` lets drill choose. Only the rounds of `--leads` each start afresh. Any other round inherits the service,
    /// the server's data or files from the round before it, and spreading such rounds over jobs can hide a leak.
    pub(crate) fn jobs(&self) -> Option<usize> {
        match self.jobs {
            Some(given) => Some(given.get()),
            None if self.pair.leads.is_some() => None,
            None => Some(1),
        }
    }

    /// The peers and filters that all rounds share, and a name that no other fault has.
    pub(crate) fn fault_request(&self) -> FaultRequest {
        let mut scope = self.scope.clone();
        if scope.is_none() && self.jobs() > Some(1) {
            scope = Some(ProgramScope::Command(ProcessId::own()));
        }

        FaultRequest {
            name: format!("drill-{:08x}", fastrand::u32(..)).parse().ok(),
            with: entries(&self.with),
            except: entries(&self.except),
            scope,
            connects_to: self.connects_to.as_deref().map(entries),
            allow_lockout: self.allow_lockout || self.dry_run,
            allow_host_network: self.allow_host_network,
            ..FaultRequest::new(Kind::DeadHost, entries(&self.peers))
        }
    }
}
