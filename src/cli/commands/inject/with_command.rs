//! Runs COMMAND with a fault that may begin later (`--after`) and end earlier (`--for`) than the command.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use anyhow::Result;
use signal_hook::low_level::siginfo::Origin;

use super::held::HeldFault;
use super::invocation::Invocation;
use crate::cli::child::{Command, Running};
use crate::cli::privileges::is_other_namespace;
use crate::cli::{logging, out};
use crate::error::{Exit, NOT_EXECUTABLE, NOT_FOUND};
use crate::fault::{Kind, ProgramScope};
use crate::inject::{Cause, EarlyEnd, FaultEvidence, HealedFault, Verdict};
use crate::linux::process::signals::{CTRL_C_CODE, Signals, is_terminating, is_wake};
use crate::ops::Subject;
use crate::render::fault::HeldUntil;
use crate::render::verdict::{counts, tested};

const NO_CAPABILITIES: &str = "the command ran as root without capabilities, so programs such as ping fail with \
     \"Operation not permitted\"; to keep the capabilities, add --privileged";

const HUSH_NEEDS_STOP: &str =
    "hush has hits only after the server has stopped; stop it during the fault, e.g. with --then";

impl Invocation<'_> {
    pub(super) fn run_command(&self, command: &Command) -> Result<Exit> {
        if let Some(after) = self.args.after {
            return self.inject_after(after, command);
        }
        let (fault, signals) = self.inject(HeldUntil::CommandExits)?;
        match self.start_command(command) {
            Ok(running) => self.finish_command(running, fault, signals),
            Err(error) => Err(fault.handle.roll_back(error)),
        }
    }

    /// Starts the command first.
    fn inject_after(&self, delay: Duration, command: &Command) -> Result<Exit> {
        let mut signals = Signals::catch()?;
        let mut running = self.start_command(command)?;

        let mut is_interrupted = false;
        let start = Instant::now() + delay;
        let exit = running.wait_until(&mut signals, Some(start), |origin| is_interrupted |= is_terminating(origin))?;
        if exit.is_some() || is_interrupted {
            let code = running.wait(&mut signals, |_| {})?;
            return Ok(self.report_no_injection(code, is_interrupted));
        }

        match self.inject(HeldUntil::CommandExits) {
            // Only this queue has the signals that arrived during planning.
            Ok((fault, _)) => self.finish_command(running, fault, signals),
            Err(error) => {
                out::note("the fault could not be injected; sending SIGTERM to the command");
                running.stop(&mut signals)?;
                Err(error)
            }
        }
    }

    fn start_command(&self, command: &Command) -> Result<Running> {
        command.start(&self.executor, self.injection.scope())
    }

    /// Heals at the planned end, when the command exits, at the first terminating signal, or for a replacement.
    fn finish_command(&self, mut running: Running, mut fault: HeldFault, mut signals: Signals) -> Result<Exit> {
        let mut is_reported = false;
        let exit = loop {
            let exit = running.wait_until(&mut signals, fault.next_wake(), |origin| {
                is_reported = is_reported || end_on_signal(&mut fault, origin);
            })?;
            if exit.is_some() || fault.is_due_to_end() {
                break exit;
            }
            fault.handle.check_if_due();
        };

        let healed = fault.handle.heal();
        let mut early_heal = None;
        if healed.errors.is_empty() && exit.is_none() && !is_reported {
            // In a log, it is a part of the verdict.
            if io::stderr().is_terminal() || logging::is_verbose() {
                out::note(&format!("healed {}; waiting for the command to exit", fault.name));
            } else {
                early_heal = Some(format!("healed {} before the command exited", fault.name));
            }
        }
        let code = running.wait(&mut signals, |_| {})?;

        let healed = self.report_end(&mut fault)?;
        self.report_verdict(&fault.name, &healed, code, early_heal);
        Ok(self.choose_exit(code, &healed.evidence))
    }

    /// `code` is the command's exit code.
    fn report_verdict(&self, name: &str, healed: &HealedFault, code: u8, early_heal: Option<String>) {
        let evidence = &healed.evidence;
        let has_failed = !matches!(code, 0 | CTRL_C_CODE);
        if has_failed || evidence.verdict() != Verdict::Tested {
            self.notes.after_failure();
        }

        match evidence.verdict() {
            Verdict::Tested => {
                let suffix = early_heal.map_or_default(|text| format!("; {text}"));
                out::error(&(tested(healed, self.only_local_source()) + &suffix));
            }
            // A command that could not be started explains the missing hits.
            Verdict::Untested if matches!(code, NOT_EXECUTABLE | NOT_FOUND) => {}
            Verdict::Untested => {
                out::warnings(&evidence.explain(name));
                self.note_command_outside();
                if self.is_hush() && self.then.is_none() {
                    out::note(HUSH_NEEDS_STOP);
                }
                if has_failed && self.command.as_ref().is_some_and(Command::is_root_without_capabilities) {
                    out::note(NO_CAPABILITIES);
                }
            }
            Verdict::EndedEarly | Verdict::Lost => {
                if evidence.hits().is_some_and(|packets| packets.total() > 0) {
                    out::error(&format!("{name} {}", counts(evidence)));
                }
            }
        }
    }

    /// Names the only program in the target that could hit the fault, if there is one.
    fn only_local_source(&self) -> Option<String> {
        if self.then.is_none() && self.command.as_ref().is_some_and(Command::was_alone_in_target) {
            return Some("the command".into());
        }
        self.injection.scope().map(ProgramScope::subject)
    }

    fn is_hush(&self) -> bool {
        matches!(&self.injection.subject, Subject::Fault { request, .. } if request.kind == Kind::Hush)
    }

    fn note_command_outside(&self) {
        let cluster = &self.executor.cluster;
        if let [place] = self.injection.selectors()
            && !self.args.run.inside
            && !place.is_remote(cluster)
            && is_other_namespace(cluster, place)
        {
            out::note("COMMAND started outside the target's network namespace; to run it there, add --inside");
        }
    }

    /// The command's own failure takes precedence.
    fn choose_exit(&self, code: u8, evidence: &FaultEvidence) -> Exit {
        if code != 0 {
            Exit::PassedOn(code)
        } else if evidence.verdict().fails(self.args.requires_hits()) {
            Exit::Unmet
        } else {
            Exit::Success
        }
    }

    fn report_no_injection(&self, code: u8, is_interrupted: bool) -> Exit {
        if is_interrupted {
            out::error("warning: a signal arrived before the fault was injected, so nothing was tested");
        } else if !matches!(code, NOT_EXECUTABLE | NOT_FOUND) {
            out::error(
                "warning: the command exited before the fault was injected, so nothing was tested; use a shorter \
                 --after",
            );
        }
        self.choose_exit(code, &FaultEvidence::default())
    }
}

/// Ends the fault if the signal calls for that. Returns whether the user has been told.
fn end_on_signal(fault: &mut HeldFault, origin: &Origin) -> bool {
    if is_terminating(origin) {
        fault.handle.end_early(EarlyEnd::interrupted());
        // An interactive command may survive Ctrl-C and keep running.
        out::note("interrupted; waiting for the command to exit");
        return true;
    }

    let has_ended = is_wake(origin) && fault.poll();
    if has_ended && fault.handle.heal().evidence.has(Cause::Replaced) {
        out::note(&format!("another process replaced {}; the command keeps running", fault.name));
        return true;
    }
    false
}
