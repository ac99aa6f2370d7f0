//! Really kills and freezes the server of `--server`.
//!
//! A killed server comes back gradually. The heal is the last moment at which it did not listen, so no success can
//! precede it. The time from there until the server is ready is added to the client's limits for the recovery.

use std::time::Duration;

use anyhow::{Context, Result};

use super::Attempt;
use super::fault::Injection;
use crate::cleanup::verb::Verb;
use crate::drill::evidence::Pace;
use crate::drill::options::DrillKind;
use crate::drill::service::Server;
use crate::drill::stage::Steps;

const NEEDS_SERVER: &str = "this round needs --server";

impl Attempt<'_> {
    pub(super) fn fail_server(&mut self, kind: DrillKind, pace: Pace) -> Result<Injection> {
        if kind == DrillKind::StartAlone {
            return self.start_alone();
        }
        self.execution.catch_up()?;
        let mid_run = self.wait_for_middle_of_run(pace)?;
        self.execution.client.samples_densely = false;

        let requested = self.execution.client.sample()?;
        if kind.is_dead_process() {
            self.kill_server()?;
        } else {
            self.set_server_frozen(true)?;
        }
        if kind == DrillKind::DeadBehindProxy {
            self.proxy = Some(self.server()?.leave_only_proxy()?);
        }
        let injected = self.execution.client.now();
        Ok(Injection { mid_run, requested, injected, active: self.execution.client.sample()? })
    }

    /// The failure counts as active once the new run has tried the server, because its start may outlast `--down`.
    fn start_alone(&mut self) -> Result<Injection> {
        self.execution.client.samples_densely = false;
        let server = self.server.as_deref_mut().context(NEEDS_SERVER)?;
        let injected = self.execution.client.kill(|| server.kill())?;
        self.execution.context.record_server_action(Verb::Kill);
        self.execution.phase("starting the client again, without the server");

        let timeout = self.limits.timeout;
        self.execution.wait(|log, now| {
            !log.sockets.peer_contacts(injected).is_empty() || log.trace.pauses.unpaused(injected, now) > timeout
        })?;
        Ok(Injection { mid_run: None, requested: injected, injected, active: self.execution.client.sample()? })
    }

    /// Returns the time of the heal.
    pub(super) fn restore_server(&mut self, kind: DrillKind) -> Result<Duration> {
        if !kind.is_dead_process() {
            let healed = self.execution.client.sample()?;
            self.set_server_frozen(false)?;
            return Ok(healed);
        }

        self.proxy = None;
        let healed = self.start_server()?;
        let waited = self.execution.client.now().saturating_sub(healed);
        // Messages show the limits, so they grow by whole tenths of a second.
        let getting_ready = Duration::from_secs_f64((waited.as_secs_f64() * 10.0).floor() / 10.0);
        self.limits.timeout += getting_ready;
        self.limits.recover = self.limits.recover.map(|limit| limit + getting_ready);
        Ok(healed)
    }

    /// In a power cycle, rules hide the kill and the start from the client.
    pub(super) fn reboot_server(&mut self) -> Result<()> {
        self.kill_server()?;
        self.start_server().map(drop)
    }

    fn kill_server(&mut self) -> Result<()> {
        let server = self.server.as_deref_mut().context(NEEDS_SERVER)?;
        self.execution.while_polling(|| server.kill())?;
        self.execution.context.record_server_action(Verb::Kill);
        Ok(())
    }

    fn set_server_frozen(&mut self, is_frozen: bool) -> Result<()> {
        self.server()?.set_frozen(is_frozen)?;
        self.execution.context.record_server_action(if is_frozen { Verb::Pause } else { Verb::Resume });
        Ok(())
    }

    /// Waits until it is up. Returns the last time at which it did not listen.
    fn start_server(&mut self) -> Result<Duration> {
        self.execution.phase("starting the server again");
        let mut last_closed = self.execution.client.sample()?;
        self.server()?.start()?;
        while !self.server()?.is_up() {
            self.execution.sleep_until_next_poll()?;
            self.execution.client.poll()?;
            let now = self.execution.client.now();
            self.server()?.poll()?;
            if !self.server()?.is_listening() {
                last_closed = now;
            }
        }
        self.execution.context.record_server_action(Verb::Start);
        Ok(last_closed)
    }

    fn server(&mut self) -> Result<&mut Server> {
        self.server.as_deref_mut().context(NEEDS_SERVER)
    }
}
