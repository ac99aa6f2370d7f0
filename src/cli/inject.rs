//! The fault subcommands and `partition`: commit, report, and keep the fault for its lifetime.

mod around;
mod delegated;
mod injection;

use std::ffi::OsStr;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Result, bail};
use signal_hook::iterator::Handle;

use self::around::Active;
use self::delegated::HoldSession;
pub(super) use self::delegated::{HoldRequest, ReleaseRequest, RootSession, receive};
pub(super) use self::injection::Ending;
use self::injection::{Announcement, Injection, Subject};
use super::args::{CommitArgs, FaultCommand, PartitionArgs, TlsArgs};
use super::hold::{Command, Signals};
use super::selection::Selection;
use super::shown::{self, HeldUntil};
use super::{flap, moment, out, sudo};
use crate::cluster::{Cluster, Role};
use crate::error::{Missing, Usage};
use crate::fault::{FaultRequest, Kind, Lifetime, Loss, LossScope, time};
use crate::ops::{self, Prepared};

pub(super) fn fault(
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
    request.check().map_err(Usage)?;
    let places = selection.fault_places(&request.peers)?;
    if places.is_empty() && request.is_about_target() {
        bail!(Usage(FaultRequest::NO_PEER.into()));
    }
    let roles = ops::roles(cluster, &request, &places);
    let is_random = matches!(kind, Kind::Lossy(Loss { scope: LossScope::Connection { .. }, .. }))
        || roles.contains(&Role::Follower)
        || (!roles.is_empty() && commit.seed.is_some());
    let seed = commit.new_seed(is_random)?;
    let needs_local = then.is_some() || (request.is_live() && args.tls != TlsArgs::default());
    if needs_local && places.iter().any(|place| place.is_remote(cluster)) {
        let targets = selection.locate(&ops::resolve_subjects(cluster, &request, &places, commit.seed())?.1)?;
        if then.is_some() {
            targets.require_local("--then")?;
        }
        if request.is_live() && args.tls != TlsArgs::default() {
            targets.require_local("etcd:// with certificates")?;
        }
    }
    let subject =
        Subject::Fault { allow_host_network: request.allow_host_network, request, places, seed: commit.seed() };
    Invocation { cluster, args: commit, seed, then, json }.run(subject)
}

pub(super) fn partition(selection: Selection, args: &PartitionArgs, json: bool) -> Result<ExitCode> {
    if args.tls != TlsArgs::default() && !args.kube.is_given() {
        bail!(Usage("--cacert, --cert and --key apply only to --kube; for nodes, set them in the nodes file".into()));
    }
    // A script may pass the same --seed whether it isolates a-follower, the leader or a named node.
    let seed = args.commit.new_seed(args.is_random() || (args.isolate.is_some() && args.commit.seed.is_some()))?;
    let cluster = &selection.into_cluster(args.lab.as_deref())?;
    Invocation { cluster, args: &args.commit, seed, then: None, json }.run(Subject::Partition(args.request()))
}

struct Invocation<'a> {
    cluster: &'a Cluster,
    args: &'a CommitArgs,
    /// Set if playdead has chosen the seed.
    seed: Option<u32>,
    then: Option<&'a OsStr>,
    json: bool,
}

impl Invocation<'_> {
    fn run(&self, subject: Subject) -> Result<ExitCode> {
        let CommitArgs { at, dry_run, after, .. } = *self.args;
        let (flap, held_for) = (self.args.schedule(), self.args.held_for());
        let injection = Injection { subject, flap, held_for, at, json: self.json };
        let command = Command::new(&self.args.run)?;
        if dry_run {
            return self.dry_run(&self.prepare(&injection)?.for_this_kernel()?);
        }
        if let Some(command) = &command
            && !injection.is_remote(self.cluster)
            && sudo::is_needed()?
        {
            return self.run_through_sudo(injection, command);
        }
        if after.is_some() {
            injection.check(self.cluster)?;
        }
        match command {
            Some(command) => self.run_command(&command, || self.inject(&injection, HeldUntil::CommandExits)),
            None => self.run_alone(&injection),
        }
    }

    fn run_alone(&self, injection: &Injection) -> Result<ExitCode> {
        if let Some(after) = self.args.after {
            out::note(&format!("injecting the fault in {}", time::text(after)));
            std::thread::sleep(after);
        }
        let Active { heal, mut signals, planned_end } = self.inject(injection, HeldUntil::ProcessExits)?;
        if self.args.hold || injection.flap.is_some() {
            signals.wait(planned_end);
            let ending = heal()?;
            self.report_ending(&ending)?;
            if ending.dropped.is_some() && !self.json {
                self.print(&format!("{}\n", ending.counts()))?;
            }
            if ending.dropped.is_some() && ending.was_lost {
                return Ok(3.into());
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    fn prepare(&self, injection: &Injection) -> Result<Prepared> {
        let prepared = injection.prepare(self.cluster, self.args.dry_run)?;
        self.print_seed();
        moment::check(self.args.at)?;
        Ok(prepared)
    }

    fn inject<'a>(&'a self, injection: &'a Injection, end: HeldUntil) -> Result<Active<'a>> {
        let (mut fault, mut signals) = injection.commit(self.cluster, self.prepare(injection)?)?;
        // The end of a flap ends the wait for a signal, but not the wait for a command.
        let waiting = (end == HeldUntil::ProcessExits).then(|| signals.closer());
        fault.start_flapping(move || waiting.iter().for_each(Handle::close))?;
        if let Err(error) = self.announce_and_run_then(&fault.announcement(end), &mut signals) {
            return Err(fault.roll_back(error));
        }
        Ok(Active { heal: Box::new(|| Ok(fault.heal())), signals, planned_end: self.planned_end() })
    }

    fn run_through_sudo(&self, injection: Injection, command: &Command) -> Result<ExitCode> {
        if self.args.run.privileged || self.args.run.user.is_some() {
            bail!(Missing("--privileged and --user need playdead itself to run as root; use sudo".into()));
        }
        moment::check(self.args.at)?;
        let session = HoldSession::start(injection, self.cluster, self.args.after.is_some())?;
        self.run_command(command, || {
            let (fault, announcement, mut signals) = session.inject()?;
            self.print_seed();
            if let Err(error) = self.announce_and_run_then(&announcement, &mut signals) {
                return Err(fault.roll_back(error));
            }
            Ok(Active { heal: Box::new(|| fault.heal()), signals, planned_end: self.planned_end() })
        })
    }

    /// When to heal a fault that has just taken effect, including its `--then` command.
    fn planned_end(&self) -> Option<Instant> {
        self.args.held_for().map(|duration| Instant::now() + duration)
    }

    fn print_seed(&self) {
        if let Some(seed) = self.seed {
            out::note(&format!("use --seed {seed} to repeat the same random choices"));
        }
    }

    fn print(&self, output: &str) -> Result<()> {
        out::print_beside(!self.args.run.command.is_empty(), output)
    }

    /// Callers roll back on an error, because the user cannot heal a fault that was never reported.
    fn announce_and_run_then(&self, announcement: &Announcement, signals: &mut Signals) -> Result<()> {
        self.print(&announcement.output)?;
        out::notes(&announcement.notes);
        self.then.map_or(Ok(()), |then| run_then(then, signals))
    }

    /// Fails if the fault could not be healed.
    fn report_ending(&self, ending: &Ending) -> Result<()> {
        out::notes(&ending.notes);
        self.print(&ending.output)?;
        for reason in &ending.early_ends {
            out::error(&format!("warning: {} ended early: {reason}", ending.name));
        }
        ending.healing.clone().into_result()
    }

    fn dry_run(&self, prepared: &Prepared) -> Result<ExitCode> {
        if self.args.at.is_some() {
            prepared.validate()?;
        }
        out::notes(&prepared.notes());
        let kind = prepared.parts().first().map(|part| part.fault.kind);
        if kind.is_some_and(Kind::needs_holder) {
            out::note("these rules need a running playdead to forward the packets, so do not load them with `nft -f`");
        } else if self.args.lifetime() == Lifetime::Held {
            out::note("tables with `flags owner` are removed when nft exits; omit --hold and COMMAND to use `nft -f`");
        }
        if self.json {
            let mut document = shown::plan_document(prepared);
            if let Some(schedule) = &prepared.flap {
                document["edges"] = flap::edges(schedule);
            }
            out::print_json(&document)?;
        } else {
            let options = kind.and_then(shown::link_options).map(|options| format!("{options}\n"));
            let heading = prepared.partition.iter().map(ToString::to_string).chain(options);
            let mut text =
                shown::comment(&heading.chain(prepared.flap.iter().map(flap::edges_text)).collect::<String>());
            text.extend(prepared.parts().iter().map(|part| shown::rules(&part.fault.name, part.place, part.rules)));
            out::print(&text)?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn run_then(then: &OsStr, signals: &mut Signals) -> Result<()> {
    let mut is_interrupted = false;
    match Command::shell(then).start().wait(signals, || is_interrupted = true)? {
        _ if is_interrupted => bail!("interrupted by a signal"),
        0 => Ok(()),
        code => bail!("the --then command failed with exit code {code}"),
    }
}
