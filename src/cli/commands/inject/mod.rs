//! The fault subcommands and `partition`: commit, report, and keep the fault for its lifetime.

mod held;
mod with_command;

use std::ffi::OsStr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

use self::held::HeldFault;
use crate::cli::args::{CommitArgs, FaultCommand, PartitionArgs, TlsArgs};
use crate::cli::child::{self, Command};
use crate::cli::selection::Selection;
use crate::cli::{out, privileges, start_time};
use crate::cluster::{Cluster, Role};
use crate::error::Usage;
use crate::fault::{FaultRequest, Kind, Lifetime, Loss, LossScope, ProgramScope, time};
use crate::inject::{Cause, FaultEvidence, FaultHandle, FlapEvent, Sockets};
use crate::linux::process::signals::{Signals, WAKE, is_terminating, signal_own_process};
use crate::ops::{self, Credentials, Executor, Injection, PrepareOptions, Prepared, Subject, TargetSelector};
use crate::render::fault::HeldUntil;
use crate::render::{self, flap};
use crate::session::sudo;

pub(in crate::cli) fn fault(
    selection: &Selection,
    &FaultCommand { kind, args, then }: &FaultCommand,
    json: bool,
) -> Result<ExitCode> {
    let mut args = args.clone();
    if kind.needs_holder() {
        args.commit.imply_hold();
    }
    let (request, commit, cluster) = (args.request(kind), &args.commit, &selection.cluster);
    // A usage error takes precedence over a namespace that cannot be opened.
    cluster.check_request(&request).map_err(Usage)?;
    let selectors = selection.fault_places(&request.peers)?;
    if selectors.is_empty() && request.peers.is_empty() {
        bail!(Usage(FaultRequest::NO_PEER.into()));
    }
    if matches!(request.scope, Some(ProgramScope::Command(_))) && commit.run.command.is_empty() {
        bail!(Usage("--scope command needs a COMMAND; add one after `--`".into()));
    }
    // A privileged command can enter the target.
    if !commit.run.privileged && !commit.run.inside {
        child::check_scope_target(cluster, request.scope.as_ref(), &selectors)?;
    }
    let roles = ops::roles(cluster, &request, &selectors);
    let is_random = matches!(kind, Kind::Lossy(Loss { scope: LossScope::Connection { .. }, .. }))
        || roles.contains(&Role::Follower)
        || (!roles.is_empty() && commit.seed.is_some());
    let seed = commit.new_seed(is_random)?;
    let has_certificates = request.is_live() && args.tls != TlsArgs::default();
    let local_only = then.map(|_| "--then").or(has_certificates.then_some("etcd:// with certificates"));
    let inside = commit.run.inside.then(|| child::inside_target(cluster, &selectors)).transpose()?;
    let subject = Subject::Fault { request, selectors, seed: commit.seed() };
    Invocation { seed, then, local_only, ..Invocation::new(cluster, subject, commit, inside, json)? }.run()
}

pub(in crate::cli) fn partition(selection: Selection, args: &PartitionArgs, json: bool) -> Result<ExitCode> {
    if args.tls != TlsArgs::default() && !args.kube.is_given() {
        bail!(Usage("--cacert, --cert and --key apply only to --kube; for nodes, set them in the nodes file".into()));
    }
    // A script may pass the same --seed whether it isolates a-follower, the leader or a named node.
    let seed = args.commit.new_seed(args.is_random() || (args.isolate.is_some() && args.commit.seed.is_some()))?;
    let cluster = selection.into_cluster(args.lab.as_deref())?;
    let inside = match (&args.node, args.commit.run.inside) {
        (Some(node), true) => Some(child::inside_target(&cluster, &[TargetSelector::Node(node.clone())])?),
        (None, false) => None,
        _ => bail!(Usage("a partition has several targets; to run COMMAND on a node, use --node NODE --inside".into())),
    };
    let subject = Subject::Partition(args.request());
    Invocation { seed, ..Invocation::new(&cluster, subject, &args.commit, inside, json)? }.run()
}

struct Invocation<'a> {
    executor: Executor,
    injection: Injection,
    args: &'a CommitArgs,
    command: Option<Command>,
    /// Set if playdead has chosen the seed.
    seed: Option<u32>,
    then: Option<&'a OsStr>,
    /// A feature in use that rules out remote nodes.
    local_only: Option<&'static str>,
    json: bool,
}

impl<'a> Invocation<'a> {
    fn new(
        cluster: &Arc<Cluster>,
        subject: Subject,
        args: &'a CommitArgs,
        inside: Option<TargetSelector>,
        json: bool,
    ) -> Result<Self> {
        let (injection, mut command) = (Injection { subject, flap: args.schedule() }, Command::new(&args.run)?);
        let executor = choose_executor(cluster, &injection, args)?;
        if let Some((command, place)) = command.as_mut().zip(inside).filter(|_| !args.dry_run) {
            command.move_into(&executor, place)?;
        }
        Ok(Self { executor, injection, args, command, seed: None, then: None, local_only: None, json })
    }

    fn run(&self) -> Result<ExitCode> {
        if self.args.dry_run {
            return self.dry_run(self.prepare()?);
        }
        if self.args.after.is_some() {
            // The plan is discarded, because connections and processes may change until the injection.
            self.plan()?.validate()?;
        }
        match &self.command {
            Some(command) => self.run_command(command),
            None => self.run_alone(),
        }
    }

    fn run_alone(&self) -> Result<ExitCode> {
        if let Some(after) = self.args.after {
            out::note(&format!("injecting the fault in {}", time::text(after)));
            std::thread::sleep(after);
        }
        let (mut fault, mut signals) = self.inject(HeldUntil::ProcessExits)?;
        if !self.args.hold && self.injection.flap.is_none() {
            return Ok(ExitCode::SUCCESS);
        }
        fault.wait(&mut signals);
        let evidence = self.report_end(&mut fault)?;
        if evidence.dropped.is_some() && !self.json {
            self.print(&format!("{}\n", fault.counts(&evidence)))?;
        }
        // Without a command there is no test to fail, and healing is the usual end. Only playdead's own failure counts.
        Ok(if evidence.has(Cause::Lapsed) { 3.into() } else { ExitCode::SUCCESS })
    }

    fn plan(&self) -> Result<Prepared> {
        let (dry_run, local_only) = (self.args.dry_run, self.local_only);
        let options = PrepareOptions { dry_run, local_only, ..PrepareOptions::default() };
        self.executor.prepare(&self.injection, options, &mut Sockets::default())
    }

    fn prepare(&self) -> Result<Prepared> {
        let prepared = self.plan()?;
        if let Some(seed) = self.seed {
            out::note(&format!("use --seed {seed} to repeat the same random choices"));
        }
        start_time::check(self.args.at)?;
        Ok(prepared)
    }

    /// Catches signals before the commit, so that none can prevent a rollback, and returns their queue.
    fn inject(&self, end: HeldUntil) -> Result<(HeldFault, Signals)> {
        let (prepared, mut signals) = (self.prepare()?, None);
        let mut handle = if let Some(start) = self.args.at {
            prepared.commit_at(start, || Signals::catch().map(|caught| signals = Some(caught)))?
        } else {
            let signals = signals.insert(Signals::catch()?);
            prepared.commit(|| signals.was_terminated())?
        };
        let mut signals = signals.context("internal error: committed without signal handlers")?;
        // The user cannot heal a fault that was never reported.
        if let Err(error) = self.start(&mut handle, end, &mut signals) {
            return Err(handle.roll_back(error));
        }
        // The time of `--for` does not include `--then`.
        let planned_end = self.args.held_for().map(|duration| Instant::now() + duration);
        Ok((HeldFault::new(handle, planned_end), signals))
    }

    /// Starts flapping, announces the fault and runs `--then`.
    fn start(&self, handle: &mut FaultHandle, end: HeldUntil, signals: &mut Signals) -> Result<()> {
        handle.start_flapping(FlapEvent::wake_at_end)?;
        let (injected, held_for) = (handle.injected(), self.args.held_for());
        self.print(&match &self.injection.flap {
            Some(_) if self.json => String::new(),
            Some(schedule) => flap::announcement(&injected, schedule, end),
            None if self.json => render::json(&render::fault::injected_document(&injected, held_for)),
            None => render::fault::injected_text(&injected, end, held_for),
        })?;
        out::notes(&handle.notes());
        self.then.map_or(Ok(()), |then| run_then(then, &self.executor, signals))
    }

    fn print(&self, output: &str) -> Result<()> {
        out::print_beside(self.command.is_some(), output)
    }

    /// Heals the fault if that is still to do, and prints its report. Fails if it could not be healed.
    fn report_end(&self, fault: &mut HeldFault) -> Result<FaultEvidence> {
        let healed = fault.handle.heal();
        out::notes(&healed.notes);
        self.print(&fault.final_report(&healed, self.injection.flap, self.json))?;
        if !healed.evidence.early_ends.is_empty() {
            out::warnings(&healed.evidence.problems(&fault.name));
        }
        match healed.check() {
            // Such a fault ends with this process anyway.
            Err(error) if fault.handle.backend().is_held() && self.injection.flap.is_none() => {
                out::warnings(&[format!("{error:#}")]);
            }
            checked => checked?,
        }
        Ok(healed.evidence)
    }

    fn dry_run(&self, mut prepared: Prepared) -> Result<ExitCode> {
        if self.args.at.is_some() {
            ensure!(!prepared.is_remote(), ops::no_start_time());
            prepared.validate()?;
        }
        let planned = prepared.describe()?;
        out::notes(&planned.notes);
        let kind = planned.parts.first().map(|part| part.fault.kind);
        if matches!(self.injection.scope(), Some(ProgramScope::Command(_) | ProgramScope::Pid(_))) {
            out::note(
                "these rules need a cgroup that playdead creates at injection, so do not load them with `nft -f`",
            );
        } else if kind.is_some_and(Kind::needs_holder) {
            out::note("these rules need a running playdead to forward the packets, so do not load them with `nft -f`");
        } else if self.args.lifetime() == Lifetime::Held {
            out::note("tables with `flags owner` are removed when nft exits; omit --hold and COMMAND to use `nft -f`");
        }
        if self.json {
            let mut document = render::fault::plan_document(&planned);
            if let Some(schedule) = &planned.flap {
                document["edges"] = flap::edges(schedule);
            }
            out::print_json(&document)?;
        } else {
            let options = kind.and_then(render::fault::link_options).map(|options| format!("{options}\n"));
            let round_trip =
                render::fault::round_trip(&planned.parts.iter().map(|part| &part.fault).collect::<Vec<_>>());
            let heading =
                planned.partition.iter().map(render::fault::partition_text).chain(options).chain([round_trip]);
            let mut text =
                render::fault::comment(&heading.chain(planned.flap.iter().map(flap::edges_text)).collect::<String>());
            text.extend(
                planned.parts.iter().map(|part| render::fault::rules(&part.fault.name, &part.place, &part.rules)),
            );
            out::print(&text)?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn choose_executor(cluster: &Arc<Cluster>, injection: &Injection, args: &CommitArgs) -> Result<Executor> {
    let (is_live, nodes) = match &injection.subject {
        Subject::Fault { request, selectors, .. } => {
            (request.is_live(), privileges::nodes_behind(cluster, request.peers_and_filters(), selectors))
        }
        Subject::Partition(_) => (false, privileges::local_nodes(cluster, |_| true)),
    };
    let is_remote = injection.is_remote(cluster);
    let credentials = Credentials { of_nodes: injection.needs_health_check(cluster), of_etcd_urls: is_live };
    if args.dry_run && args.at.is_none() && !is_remote {
        return privileges::for_entering(cluster, &[injection.selectors(), &nodes].concat(), credentials);
    }
    if (args.run.privileged || args.run.user.is_some()) && !is_remote {
        sudo::require_privileges("--privileged or --user")?;
    }
    privileges::for_rules(cluster, is_remote, credentials)
}

fn run_then(then: &OsStr, executor: &Executor, signals: &mut Signals) -> Result<()> {
    let mut is_interrupted = false;
    let code =
        Command::shell(then).start(executor, None)?.wait(signals, |origin| is_interrupted |= is_terminating(origin))?;
    // The wait may have consumed a wake signal.
    signal_own_process(WAKE);
    match code {
        _ if is_interrupted => bail!("interrupted by a signal"),
        0 => Ok(()),
        code => bail!("the --then command failed with exit code {code}"),
    }
}
