//! One fault from its plan to its end: prepare, commit, announce, hold, heal and report.
//!
//! A fault that cannot be announced is rolled back, because the user could not heal it.

use std::ffi::OsStr;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, bail};

use super::dry_run;
use super::held::HeldFault;
use super::notes::NotePrinter;
use crate::cli::args::CommitArgs;
use crate::cli::child::Command;
use crate::cli::{logging, out, privileges, start_time};
use crate::cluster::Cluster;
use crate::error::Exit;
use crate::fault::{HitCheck, Note, time};
use crate::inject::{Cause, FaultHandle, FlapEvent, HealedFault, Injected, Sockets, Verdict};
use crate::linux::process::signals::{Signals, WAKE, is_terminating, signal_own_process};
use crate::ops::{Credentials, Executor, Injection, PrepareOptions, Prepared, Subject, TargetSelector};
use crate::render::fault::HeldUntil;
use crate::render::{self, flap};
use crate::session::sudo;

pub(super) struct Invocation<'a> {
    pub(super) executor: Executor,
    pub(super) injection: Injection,
    pub(super) args: &'a CommitArgs,
    pub(super) command: Option<Command>,
    /// Set if playdead has chosen the seed.
    pub(super) seed: Option<u32>,
    pub(super) then: Option<&'a OsStr>,
    /// A feature in use that rules out remote nodes.
    pub(super) local_only: Option<&'static str>,
    pub(super) json: bool,
    pub(super) notes: NotePrinter,
}

impl<'a> Invocation<'a> {
    pub(super) fn new(
        cluster: &Arc<Cluster>,
        subject: Subject,
        args: &'a CommitArgs,
        inside: Option<TargetSelector>,
        json: bool,
    ) -> Result<Self> {
        let injection = Injection { subject, flap: args.schedule() };
        let mut command = Command::new(&args.run)?;
        let executor = choose_executor(cluster, &injection, args)?;
        if let Some(command) = &mut command
            && let Some(target) = inside
            && !args.dry_run
        {
            command.move_into(&executor, target)?;
        }
        let notes = NotePrinter::new(command.is_some() && !args.dry_run);
        Ok(Self { executor, injection, args, command, seed: None, then: None, local_only: None, json, notes })
    }

    pub(super) fn run(&self) -> Result<Exit> {
        if self.args.dry_run {
            return dry_run::run(self.prepare()?, &self.injection, self.args, self.json);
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

    fn run_alone(&self) -> Result<Exit> {
        if let Some(after) = self.args.after {
            out::note(&format!("injecting the fault in {}", time::text(after)));
            std::thread::sleep(after);
        }

        let (mut fault, mut signals) = self.inject(HeldUntil::ProcessExits)?;
        if !self.is_held() {
            return Ok(check_commits(&fault.handle.injected(), self.args));
        }

        fault.wait(&mut signals);
        let mut evidence = self.report_end(&mut fault)?.evidence;
        out::notes(&Vec::from_iter(evidence.describe_witnesses(&fault.name)));
        if evidence.dropped.is_some() && !self.json {
            self.print(&format!("{} {}\n", fault.name, render::verdict::counts(&evidence)))?;
        }
        // Without a command, healing is the usual end.
        evidence.early_ends.retain(|end| end.cause != Cause::Interrupted);
        if !evidence.verdict().fails(self.args.requires_hits()) {
            return Ok(Exit::Success);
        }
        if evidence.verdict() == Verdict::Untested {
            out::warnings(&evidence.explain(&fault.name));
        }
        Ok(Exit::Unmet)
    }

    fn plan(&self) -> Result<Prepared> {
        let options = PrepareOptions {
            dry_run: self.args.dry_run,
            hit_check: self.hit_check(),
            allows_no_hits: !self.args.requires_hits(),
            local_only: self.local_only,
            ..PrepareOptions::default()
        };
        self.executor.prepare(&self.injection, options, &mut Sockets::default())
    }

    /// COMMAND gets the same verdict with and without `--no-require-hits`. With `--at`, ACKs may be pending
    /// at the commit.
    fn hit_check(&self) -> HitCheck {
        let can_fail = self.command.is_some() || (self.is_held() && self.args.requires_hits());
        if can_fail && self.args.at.is_none() {
            HitCheck::Required
        } else if self.is_held() {
            HitCheck::Reported
        } else {
            HitCheck::Recorded
        }
    }

    /// Whether this process stays until the fault ends.
    fn is_held(&self) -> bool {
        self.command.is_some() || self.args.hold || self.injection.flap.is_some()
    }

    fn prepare(&self) -> Result<Prepared> {
        let prepared = self.plan()?;
        if let Some(seed) = self.seed {
            self.notes.seed(seed);
        }
        start_time::check(self.args.at)?;
        Ok(prepared)
    }

    /// Commits and announces the fault. Also returns the queue of the signals since the commit.
    pub(super) fn inject(&self, end: HeldUntil) -> Result<(HeldFault, Signals)> {
        let (mut handle, mut signals) = self.commit(self.prepare()?)?;
        if let Err(error) = self.start(&mut handle, end, &mut signals) {
            return Err(handle.roll_back(error));
        }

        // The time of `--for` does not include `--then`.
        let planned_end = self.args.held_for().map(|duration| Instant::now() + duration);
        Ok((HeldFault::new(handle, planned_end), signals))
    }

    /// Catches signals just before the commit, so that one can end the wait for `--at` but cannot prevent a rollback.
    fn commit(&self, prepared: Prepared) -> Result<(FaultHandle, Signals)> {
        let Some(start) = self.args.at else {
            let mut signals = Signals::catch()?;
            let handle = prepared.commit(|| signals.was_terminated())?;
            return Ok((handle, signals));
        };

        let mut signals = None;
        let handle = prepared.commit_at(start, || {
            signals = Some(Signals::catch()?);
            Ok(())
        })?;
        Ok((handle, signals.context("internal error: committed without signal handlers")?))
    }

    /// Starts flapping, announces the fault and runs `--then`.
    fn start(&self, handle: &mut FaultHandle, end: HeldUntil, signals: &mut Signals) -> Result<()> {
        handle.start_flapping(FlapEvent::wake_at_end)?;

        let notes = handle.notes();
        self.print(&self.announcement(&handle.injected(), &notes, end))?;
        self.notes.at_injection(notes);

        match self.then {
            Some(then) => run_then(then, &self.executor, signals),
            None => Ok(()),
        }
    }

    fn announcement(&self, injected: &Injected, notes: &[Note], end: HeldUntil) -> String {
        let held_for = self.args.held_for();
        match &self.injection.flap {
            Some(_) if self.json => String::new(),
            Some(schedule) => flap::announcement(injected, schedule, end),
            None if self.json => {
                let mut document = render::fault::injected_document(injected, held_for);
                document["gaps"] = serde_json::json!(Note::gaps(notes));
                render::json(&document)
            }
            None => render::fault::injected_text(injected, end, held_for),
        }
    }

    fn print(&self, output: &str) -> Result<()> {
        out::print_beside(self.command.is_some(), output)
    }

    /// Heals the fault if that is still to do, and prints its report. Fails if it could not be healed.
    pub(super) fn report_end(&self, fault: &mut HeldFault) -> Result<HealedFault> {
        let mut healed = fault.handle.heal();
        // COMMAND may have outlasted the fault.
        healed.evidence.count_noticed_closes();

        self.notes.at_end(&healed, &fault.name);
        // The verdict of a COMMAND sums up its flap.
        if self.command.is_none() || self.json || logging::is_verbose() {
            self.print(&fault.final_report(&healed, self.injection.flap, self.json))?;
        }
        if !healed.evidence.early_ends.is_empty() {
            out::warnings(&healed.evidence.problems(&fault.name));
        }

        match healed.check() {
            // Such a fault ends with this process anyway.
            Err(error) if fault.handle.backend().is_held_locally() && self.injection.flap.is_none() => {
                out::warnings(&[format!("{error:#}")]);
            }
            checked => checked?,
        }
        Ok(healed)
    }
}

/// A host that the fault has cut off cannot confirm its commit, and so may not have the rules.
fn check_commits(injected: &Injected, args: &CommitArgs) -> Exit {
    let Some(host) = injected.hosts.iter().find(|host| host.committed_ms.is_none()) else { return Exit::Success };
    if args.strict {
        out::error(&format!("{} did not confirm the fault, which --strict requires", host.node));
    } else if args.allow_lockout {
        return Exit::Success;
    } else {
        out::error(&format!(
            "{} did not confirm the fault, which cuts the login to it; spare that connection, or accept this with \
             --allow-lockout",
            host.node
        ));
    }
    Exit::Unmet
}

fn choose_executor(cluster: &Arc<Cluster>, injection: &Injection, args: &CommitArgs) -> Result<Executor> {
    let nodes = match &injection.subject {
        Subject::Fault { request, selectors, .. } => {
            privileges::nodes_behind(cluster, request.peers_and_filters(), selectors)
        }
        Subject::Partition(_) => privileges::local_nodes(cluster, |_| true),
    };
    let is_remote = injection.is_remote(cluster);
    let credentials = Credentials {
        of_nodes: injection.needs_health_check(cluster),
        of_etcd_urls: matches!(&injection.subject, Subject::Fault { request, .. } if request.is_live()),
    };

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
    let mut running = Command::shell(then).start(executor, None)?;
    let code = running.wait(signals, |origin| is_interrupted |= is_terminating(origin))?;

    // The wait may have consumed a wake signal.
    signal_own_process(WAKE);
    match code {
        _ if is_interrupted => bail!("interrupted by a signal"),
        0 => Ok(()),
        code => bail!("the --then command failed with exit code {code}"),
    }
}
