//! The fault subcommands and `partition`: commit, report, and keep the fault for its lifetime.

use std::ffi::OsStr;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};

use super::args::{CommitArgs, FaultCommand, PartitionArgs, TlsArgs};
use super::hold::{Command, Signals};
use super::selection::Selection;
use super::{flap, moment, out, shown};
use crate::cluster::Cluster;
use crate::error::{Usage, all_of};
use crate::fault::{Kind, Lifetime, Loss, LossScope};
use crate::inject::{Packets, PlanOptions, Sockets};
use crate::ops::{self, FaultHandle, FlapEvent, HealedFault, Prepared};

pub(super) fn fault(
    selection: &Selection,
    &FaultCommand { kind, args, then }: &FaultCommand,
    json: bool,
) -> Result<ExitCode> {
    let (request, commit) = (args.request(kind), &args.commit);
    // A usage error takes precedence over a namespace that cannot be opened.
    request.check().map_err(Usage)?;
    let seed = commit.new_seed(matches!(kind, Kind::Lossy(Loss { scope: LossScope::Connection { .. }, .. })))?;
    let targets = selection.fault_targets(&request.peers)?;
    if then.is_some() {
        targets.require_local("--then")?;
    }
    if request.is_live() && args.tls != TlsArgs::default() {
        targets.require_local("etcd:// with certificates")?;
    }
    let options = PlanOptions { dry_run: commit.dry_run, flap: commit.schedule() };
    let prepared = ops::prepare_fault(&selection.cluster, targets, &request, options, &mut Sockets::default())?;
    Injection { cluster: &selection.cluster, args: commit, seed, then, json }.run(prepared)
}

pub(super) fn partition(selection: Selection, args: &PartitionArgs, json: bool) -> Result<ExitCode> {
    let seed = args.commit.new_seed(args.is_random())?;
    let cluster = &selection.into_cluster(args.lab.as_deref())?;
    let prepared = ops::prepare_partition(cluster, &args.request(), args.commit.schedule(), &mut Sockets::default())?;
    Injection { cluster, args: &args.commit, seed, then: None, json }.run(prepared)
}

struct Injection<'a> {
    cluster: &'a Cluster,
    args: &'a CommitArgs,
    /// Set if playdead has chosen the seed.
    seed: Option<u32>,
    then: Option<&'a OsStr>,
    json: bool,
}

impl Injection<'_> {
    fn run(&self, prepared: Prepared) -> Result<ExitCode> {
        if let Some(seed) = self.seed {
            out::note(&format!("seed {seed}: --seed {seed} makes the same random choices again"));
        }
        moment::check(self.args.at)?;
        let command = Command::new(&self.args.run)?;
        if self.args.dry_run {
            return self.dry_run(&prepared);
        }
        let (partition, schedule) = (prepared.partition.clone(), prepared.flap);
        let (mut handle, mut signals) = self.commit(prepared)?;
        let end = if command.is_some() { shown::HeldUntil::CommandExits } else { shown::HeldUntil::ProcessExits };
        let result = match &schedule {
            Some(_) if self.json => String::new(),
            Some(schedule) => flap::announcement(&handle, schedule, end),
            None if self.json => out::json(&shown::injected_document(&handle, partition.as_ref())),
            None => shown::injected_text(&handle, partition.as_ref(), end),
        };
        // The user cannot heal a fault that was never reported.
        let reported = out::print_beside(command.is_some(), &result).and_then(|()| {
            out::notes(&handle.notes());
            self.then.map_or(Ok(()), |then| run_then(then, &mut signals))
        });
        if let Err(error) = reported {
            return Err(handle.roll_back(error));
        }
        if command.is_none() && schedule.is_none() && !self.args.hold {
            return Ok(ExitCode::SUCCESS);
        }
        let waiting = command.is_none().then(|| signals.closer());
        handle.start_flapping(move |event| {
            if let (FlapEvent::Finished { .. }, Some(waiting)) = (event, &waiting) {
                waiting.close();
            }
        })?;
        self.hold(handle, command, signals)
    }

    /// Catches signals from just before the commit, so that none ends the process between a commit and its rollback.
    fn commit(&self, prepared: Prepared) -> Result<(FaultHandle, Signals)> {
        let Some(start) = self.args.at else {
            let mut signals = Signals::catch()?;
            return Ok((prepared.commit(|| signals.have_ended())?, signals));
        };
        let mut signals = None;
        let handle = prepared.commit_at(start, || {
            moment::wait(start)?;
            signals = Some(Signals::catch()?);
            Ok(())
        })?;
        Ok((handle, signals.context("no signals are caught")?))
    }

    /// Heals when the command exits or a signal arrives. Without a command, the end of a flap also counts.
    fn hold(&self, handle: FaultHandle, command: Option<Command>, mut signals: Signals) -> Result<ExitCode> {
        let (name, subject, is_remote) = (handle.name().to_owned(), flap::subject(&handle), handle.remote().is_some());
        let (exit, mut healed) = if let Some(command) = command {
            let (exit, healed) = command.run_then_heal(&mut signals, || handle.heal(self.cluster))?;
            (Some(exit), healed)
        } else {
            signals.wait();
            (None, handle.heal(self.cluster))
        };
        out::notes(&healed.notes);
        if let Some((report, schedule)) = healed.flap.as_ref().zip(self.args.schedule()) {
            let result = if self.json {
                out::json(&flap::document(&name, report, &schedule))
            } else {
                flap::text(&subject, report)
            };
            out::print_beside(exit.is_some(), &result)?;
        }
        for reason in &healed.early_ends {
            out::error(&format!("warning: {name} ended early: {reason}"));
        }
        // A local held fault that could not be healed ends with this process anyway.
        if is_remote || self.args.schedule().is_some() {
            all_of(std::mem::take(&mut healed.errors))?;
        }
        let Some(exit) = exit else { return Ok(ExitCode::SUCCESS) };
        let has_tested = report_hits(&name, &healed, exit.is_interrupted);
        let must_test = self.args.run.require_hits || healed.was_lost;
        Ok(if exit.code == 0 && must_test && !has_tested { 3 } else { exit.code }.into())
    }

    fn dry_run(&self, prepared: &Prepared) -> Result<ExitCode> {
        if self.args.at.is_some() {
            prepared.validate()?;
        }
        out::notes(&prepared.notes());
        if self.args.lifetime() == Lifetime::Held {
            out::note(
                "a table with `flags owner` ends with the program that loads it: to load it by nft, leave --hold or COMMAND out",
            );
        }
        if self.json {
            let mut document = shown::plan_document(prepared);
            if let Some(schedule) = &prepared.flap {
                document["edges"] = flap::edges(schedule);
            }
            out::print_json(&document)?;
        } else {
            let matrix = prepared.partition.iter().map(ToString::to_string);
            let mut text =
                shown::comment(&matrix.chain(prepared.flap.iter().map(flap::edges_text)).collect::<String>());
            text.extend(prepared.parts().iter().map(|part| shown::rules(&part.fault.name, part.place, part.rules)));
            out::print(&text)?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn run_then(then: &OsStr, signals: &mut Signals) -> Result<()> {
    let mut is_interrupted = false;
    match Command::shell(then).run(signals, || is_interrupted = true)? {
        _ if is_interrupted => bail!("interrupted by a signal"),
        0 => Ok(()),
        code => bail!("the command of --then failed with exit code {code}"),
    }
}

/// Prints the counters. Returns whether the fault matched traffic and lasted as long as the command.
fn report_hits(name: &str, healed: &HealedFault, is_interrupted: bool) -> bool {
    if is_interrupted {
        out::error(&format!("{name} was healed before the command ended, by a signal (`playdead heal` sends one)"));
    }
    let has_lasted = !is_interrupted && healed.early_ends.is_empty();
    let Packets { to, from } = healed.packets.unwrap_or_default();
    if to + from > 0 {
        let packets = if to == 1 { "packet" } else { "packets" };
        out::error(&format!("{name} matched {to} {packets} to the peer and {from} from it"));
    } else if has_lasted {
        out::error(&format!(
            "warning: {name} matched no packet, so nothing was tested: check the address and the port, and whether the \
             traffic passes through this namespace"
        ));
    }
    to + from > 0 && has_lasted
}
