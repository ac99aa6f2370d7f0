//! Runs COMMAND with a fault that may begin later (`--after`) and end earlier (`--for`) than the command.

use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, Result};

use super::{Ending, Invocation};
use crate::cli::hold::{Command, Running, Signals};
use crate::cli::out;
use crate::error::{NOT_EXECUTABLE, NOT_FOUND};
use crate::inject::Packets;

/// A fault that is committed and announced.
pub(super) struct Active<'a> {
    pub(super) heal: Box<dyn FnOnce() -> Result<Ending> + 'a>,
    /// The signals since the commit.
    pub(super) signals: Signals,
    /// When this process must heal the fault.
    pub(super) planned_end: Option<Instant>,
}

impl Invocation<'_> {
    pub(super) fn run_command<'a>(
        &self,
        command: &Command,
        inject: impl FnOnce() -> Result<Active<'a>>,
    ) -> Result<ExitCode> {
        let Some(after) = self.args.after else {
            let fault = inject()?;
            return self.finish_command(command.start(), fault);
        };
        let mut signals = Signals::catch()?;
        let (mut running, mut is_interrupted) = (command.start(), false);
        let exit = running.wait_until(&mut signals, Some(Instant::now() + after), || is_interrupted = true)?;
        if exit.is_some() || is_interrupted {
            return Ok(self.report_no_injection(running.wait(&mut signals, || {})?, is_interrupted));
        }
        match inject() {
            // Only this queue has the signals that arrived during planning.
            Ok(fault) => self.finish_command(running, Active { signals, ..fault }),
            Err(error) => {
                out::note("the fault could not be injected; sending SIGTERM to the command");
                running.stop(&mut signals)?;
                Err(error)
            }
        }
    }

    /// Heals at the planned end, when the command exits, or at the first terminating signal.
    fn finish_command(&self, mut running: Running, fault: Active) -> Result<ExitCode> {
        let Active { heal, mut signals, planned_end } = fault;
        let (mut heal, mut interrupted) = (Some(heal), None);
        let exit = running.wait_until(&mut signals, planned_end, || {
            if let Some(heal) = heal.take() {
                interrupted = Some(heal().map(|ending| Ending { is_interrupted: true, ..ending }));
                // An interactive command may survive Ctrl-C and keep running.
                out::note("interrupted; waiting for the command to exit");
            }
        })?;
        let healed = heal.map(|heal| heal());
        if let (None, Some(Ok(ending))) = (exit, &healed)
            && ending.healing.clone().into_result().is_ok()
        {
            out::note(&format!("healed {}; waiting for the command to exit", ending.name));
        }
        let code = running.wait(&mut signals, || {})?;
        let ending = healed.or(interrupted).context("internal error: the fault was not healed")??;
        self.report_ending(&ending)?;
        // A command that could not be started explains the missing hits.
        if matches!(code, NOT_EXECUTABLE | NOT_FOUND) && ending.packets == Packets::default() {
            return Ok(code.into());
        }
        let has_tested = report_hits(&ending);
        let must_test = self.args.run.require_hits || ending.was_lost;
        Ok(if code == 0 && must_test && !has_tested { 3 } else { code }.into())
    }

    fn report_no_injection(&self, code: u8, is_interrupted: bool) -> ExitCode {
        if is_interrupted {
            out::error("warning: a signal arrived before the fault was injected, so nothing was tested");
        } else if !matches!(code, NOT_EXECUTABLE | NOT_FOUND) {
            out::error(
                "warning: the command exited before the fault was injected, so nothing was tested; use a shorter \
                 --after",
            );
        }
        if code == 0 && self.args.run.require_hits { 3 } else { code }.into()
    }
}

/// Prints the counters. Returns whether the fault matched traffic and lasted as long as planned.
fn report_hits(ending: &Ending) -> bool {
    let name = &ending.name;
    if ending.is_interrupted {
        out::error(&format!("{name} was healed by a signal or `playdead heal` before the command exited"));
    }
    let has_lasted = !ending.is_interrupted && ending.early_ends.is_empty();
    let Packets { to, from } = ending.packets;
    if to + from > 0 {
        out::error(&ending.counts());
    } else if has_lasted {
        out::error(&format!(
            "warning: {name} matched no packets, so nothing was tested; check the peer's address and port, and that \
             the traffic passes through the target namespace"
        ));
    }
    to + from > 0 && has_lasted
}
