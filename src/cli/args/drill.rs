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
    FaultRequest, Host, Kind, Members, PeerSpec, Ports, ProgramScope, joined, parse_hosts, parse_list, parse_peers,
};
use crate::id::ProcessId;

const CLIENT: &str = "Client";
const FILTERS: &str = "Traffic filters and safety checks";

/// The manual has the rules. This text has the examples, so the long help ends with [`LONG_FOOTER`] instead.
pub(super) const DESCRIPTION: &str = "\
Test how a client copes with each kind of failure.

Test a client against a running PEER, or against a --server that drill starts (docs/drills.md):

  playdead drill db1:5432 --notice-within 5s -- ./client

Test a service against a private etcd cluster (docs/drills.md):

  playdead drill --etcd --request ./works.sh -- ./service

Test the leader election between two copies of a service (docs/elections.md):

  playdead drill --server ./server.sh --ttl 10s --leads ./is-leader.sh -- ./service

drill runs one round per failure, and prints a table of results. It calls sudo itself, and runs COMMAND with your \
user, PATH and environment. A long-running client prints a line per operation: successes on stdout, and errors on \
stderr. A command that exits, such as curl, is rerun and judged by its exit code. A service is judged by --request or \
--leads.

Exits with 3 if a round failed or was untested, e.g. because its fault matched no traffic. Exits with 1 if the client \
does not work without a fault. For the other exit codes, and what a pass can miss, see docs/verdicts.md.";

const LONG_FOOTER: &str = "`playdead explain KIND` describes the symptoms of a failure, such as power-cycle.";

const EXAMPLES: &str = "Examples:
  playdead drill db1:5432 --notice-within 5s -- ./client
  playdead drill --etcd --request ./works.sh -- ./service
  playdead drill --server 'redis-server --protected-mode no --dir $PLAYDEAD_WORK' \\
    --ttl 10s --leads ./is-leader.sh -- ./service";

const PEER_LONG_HELP: &str = "\
Server that appears to fail, as HOST:PORT or any peer of a fault. dead-process and hung-process need a port. A role, \
such as leader, is resolved again for each round.";

const KINDS_HELP: &str = "Failures to test, e.g. dead-host,power-cycle";
const KINDS_DETAILS: &str = "\
By default, drill runs every round of its form except slow and restore, or fewer on your own etcd cluster. See \
docs/drills.md#rounds, and docs/elections.md#rounds for those of --leads.

With PEER: dead-process, hung-process, dead-host, forgotten, power-cycle, slow. --server adds start-alone and \
dead-behind-proxy.";

#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
#[derive(Debug, Clone, Args)]
#[command(after_help = EXAMPLES, after_long_help = LONG_FOOTER)]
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
    /// A URL must reply with 2xx, and a command must exit with 0. Without COMMAND, drill tests a running service.
    #[arg(long, value_name = "URL|COMMAND", conflicts_with = "judge")]
    pub(crate) request: Option<Request>,
    /// Interval between requests, shorter than --down [default: 200ms].
    ///
    /// Without this option, a slow shell command is started no faster than it ran in the round without a fault.
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "request", hide_short_help = true)]
    pub(crate) every: Option<Duration>,
    /// Number of parallel rounds [default: 1; automatic with --leads].
    ///
    /// Your own etcd cluster allows only one job. With PEER, several jobs exclude --request and any scope other than
    /// `command`.
    #[arg(short, long, value_name = "N", hide_short_help = true)]
    pub(crate) jobs: Option<NonZeroUsize>,
    #[arg(long, value_parser = kind_names(), ignore_case = true, value_name = "KIND", value_delimiter = ',')]
    #[arg(help = KINDS_HELP, long_help = kinds_long_help(), hide_possible_values = true)]
    pub(crate) kinds: Vec<String>,
    /// Known failures: rounds that run, but may fail.
    ///
    /// Takes the same names as --kinds, and can be repeated.
    #[arg(long, value_parser = kind_names(), ignore_case = true, value_name = "ROUND", value_delimiter = ',')]
    #[arg(hide_possible_values = true)]
    pub(super) accept: Vec<String>,
    /// How long each fault lasts [default: 20s].
    ///
    /// The default is 5s more than the longer of --notice-within and --max-gap, and at least 10s without --etcd. drill
    /// extends a fault if it needs more time to check a limit.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) down: Option<Duration>,
    /// The global `--strict`, or its variable.
    #[arg(skip)]
    pub(crate) strict: bool,
    /// Longest allowed hang, e.g. until the first error [default: 15s].
    ///
    /// Must not exceed --down, which also lowers the default.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) notice_within: Option<Duration>,
    /// Fail a round if recovery after the heal takes longer than this.
    ///
    /// The default is --timeout.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) recover_within: Option<Duration>,
    /// Require a failover: longest allowed time between two successes.
    ///
    /// Must not exceed --down. With --etcd or --leads, the default is 15s, and --leads adds the TTL to it.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) max_gap: Option<Duration>,
    /// How long a connection may be stuck.
    ///
    /// The default is --notice-within under the fault, and --recover-within after it. The limit may exceed --down,
    /// which extends the fault.
    #[arg(long, value_name = "DURATION", value_parser = duration, hide_short_help = true)]
    pub(crate) stuck_within: Option<Duration>,
    /// Delay in each direction for `--kinds slow` [default: 500ms].
    #[arg(long, value_name = "DURATION", value_parser = duration, hide_short_help = true)]
    pub(crate) delay: Option<Duration>,
    /// Save a record of the run in this new or empty directory.
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    /// Print the rounds and their rules without running them.
    ///
    /// With --etcd or --server, only the rounds are listed. For power-cycle, the rules omit the hung-process fault that
    /// comes first.
    #[arg(long, hide_short_help = true)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) own_server: DrillServerArgs,
    /// Test a service against losing etcd, in a private cluster or at URL.
    ///
    /// The private cluster needs full sudo access and an installed etcd. For your own cluster, give
    /// `--etcd=etcd://HOST:2379`, or add --nodes, --compose or --kube, with which all-restart really kills the members.
    /// The service gets the members in `$ETCD_ENDPOINTS`.
    #[arg(long, value_name = "URL", num_args = 0..=1, value_parser = etcd_url, help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "delay", "with", "connects_to"])]
    #[expect(clippy::option_option, reason = "that is how clap declares an optional value")]
    pub(crate) etcd: Option<Option<String>>,
    /// Shell command to run once before the service, e.g. to create keys.
    ///
    /// Needs --etcd or --server. It runs once per job, or per round of --leads, and must succeed within --timeout.
    /// Background processes in its process group end with it.
    #[arg(long, value_name = "COMMAND", value_parser = check_command, help_heading = SERVER, hide_short_help = true)]
    pub(crate) setup: Option<String>,
    /// Shell command that must succeed whenever etcd has a quorum.
    ///
    /// Needs --etcd.
    #[arg(long, value_name = "COMMAND", requires = "etcd", value_parser = check_command, help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "server"], hide_short_help = true)]
    pub(crate) always: Option<String>,
    /// Shell command that must succeed once all etcd members are lost.
    ///
    /// Needs --etcd, and a lease that is shorter than --max-gap.
    #[arg(long, value_name = "COMMAND", requires = "etcd", value_parser = check_command, help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "server"], hide_short_help = true)]
    pub(crate) when_alone: Option<String>,
    /// Engine of a start script.
    #[arg(long, value_enum, ignore_case = true, requires = "command", help_heading = SERVER, hide_short_help = true)]
    pub(crate) engine: Option<EngineChoice>,
    #[command(flatten)]
    pub(crate) lab: DrillLabArgs,
    #[command(flatten)]
    pub(crate) pair: DrillLeadsArgs,
    /// Lines that are successes [default: stdout].
    ///
    /// Applies to stdout and stderr, after colors are removed. Other lines on stdout are then ignored. A command that
    /// exits must print a matching line in each run.
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true, help_heading = CLIENT)]
    pub(crate) ok: Option<Pattern>,
    /// Lines that are errors [default: stderr].
    ///
    /// Applies to stdout and stderr, and takes precedence over --ok. Other lines on stderr are then ignored, unless
    /// they match --ok. A match also fails a run of a command that exits.
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true, help_heading = CLIENT)]
    pub(crate) error: Option<Pattern>,
    /// Run COMMAND in the target's network namespace.
    ///
    /// COMMAND still sees this host's files.
    #[arg(long, help_heading = CLIENT)]
    pub(crate) inside: bool,
    /// Accept that a long-running client exits under a fault.
    #[arg(long, help_heading = CLIENT)]
    pub(crate) allow_restart: bool,
    /// Accept that the client works without any server, as from a cache.
    #[arg(long, help_heading = CLIENT, hide_short_help = true)]
    pub(crate) allow_offline: bool,
    /// Override the detected client type.
    #[arg(long, value_enum, ignore_case = true, value_name = "BY", help_heading = CLIENT, hide_short_help = true)]
    pub(crate) judge: Option<Judge>,
    /// Time without an error or a stall that counts as working [default: 1s].
    ///
    /// With --etcd, the default is 2s.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    #[arg(help_heading = CLIENT, hide_short_help = true)]
    pub(crate) settle: Option<Duration>,
    /// How long to wait for the client to work or to recover [default: 30s].
    ///
    /// The default is --down if that is longer. The wait for a recovery is never shorter than --recover-within.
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
    /// Takes addresses, CIDR prefixes, host names and nodes, without a port. With `drill db1:5432 --with app1 --node
    /// db1`, db1 fails only for app1.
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
    let etcd_rounds = joined(Plan::all(true).iter().map(|plan| plan.name), ", ");
    let pair_rounds = joined(PairPlan::all().map(|plan| plan.name), ", ");
    format!("{KINDS_HELP}.\n\n{KINDS_DETAILS}\n\nWith --etcd: {etcd_rounds}.\n\nWith --leads: {pair_rounds}.")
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
