//! What one round works with. Rounds can run at the same time, so each has its own faults and its own step.

use anyhow::Result;
use serde::Serialize;

use super::jobs::Job;
use super::results::Noticed;
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::Guard;
use crate::drill::options::{Judge, Options, scope_of_current_thread};
use crate::drill::service::{Client, RunningService, Setup};
use crate::fault::Fault;
use crate::inject::{NetnsSelector, Sockets};
use crate::ops::{ObserveRequest, ObserverHandle, Subject, TargetSelector};
use crate::record::{Event, Record, RoundReport};
use crate::recorded_run::Failure;
use crate::recorded_run::faults::Faults;

/// With this variable, the record also gets each recording. `scripts/record-drills` makes test fixtures of them.
const SAVE_RECORDINGS: &str = "PLAYDEAD_TEST_RECORDINGS";

pub(crate) struct RoundContext<'a> {
    pub(crate) job: Job<'a>,
    pub(crate) setup: &'a Setup,
    /// Adds events to `step`.
    pub(crate) record: &'a Record,
    pub(crate) cancel: &'a CancelToken,
    pub(crate) faults: &'a Faults<'a>,
    pub(crate) guard: &'a Guard,
    pub(crate) noticed: &'a Noticed,
    /// The number of the round's step in the record.
    pub(crate) step: String,
}

impl RoundContext<'_> {
    /// Returns the reasons of a round that fails the drill.
    pub(super) fn record_report(&self, report: RoundReport) -> Result<(), Failure> {
        let report = self.setup.options.gate.apply(report);
        let result = if report.fails_drill() { Err(Failure::Unmet(report.reasons.join("; "))) } else { Ok(()) };
        self.record.add(Event::Round(Box::new(report)));
        result
    }

    pub(crate) fn save_recording(&self, round: &str, recording: &impl Serialize) -> Result<()> {
        if std::env::var_os(SAVE_RECORDINGS).is_some() {
            self.record.file(format!("output/{}.json", self.step), &serde_json::to_vec(&(round, recording))?);
        }
        Ok(())
    }

    pub(crate) fn heal(&self) -> Result<()> {
        self.faults.heal(|_| true)
    }

    /// Prepares a fault only to resolve its peers. Returns it as it would be in each target.
    pub(crate) fn resolve(&self, example: Subject) -> Result<Vec<Fault>> {
        let mut prepared = self.setup.prepare(example, None, false, &mut Sockets::default())?;
        Ok(prepared.describe()?.parts.into_iter().map(|part| part.fault).collect())
    }

    /// Observes the traffic between the commands of this thread and the peers of `faults`.
    pub(crate) fn observe(&self, faults: Vec<Fault>, selectors: Vec<TargetSelector>) -> Result<ObserverHandle> {
        let request = ObserveRequest { commands: scope_of_current_thread(), faults, selectors };
        let (observer, notes) = self.setup.executor.observe(request)?;
        for text in notes {
            self.record.note(text);
        }
        Ok(observer)
    }

    /// The single copy that drill starts, if any. With `--etcd` or `--server`, it gets the cgroups of this thread, so
    /// call this before preparing a fault or an observer.
    pub(crate) fn prepare_service(&self, options: &Options) -> Result<Option<RunningService>> {
        let Some(command) = &options.command else { return Ok(None) };
        let setup = self.setup;
        let mut service = RunningService::new(command, self.guard);
        if setup.etcd.is_some() || setup.lab.is_some() {
            service.create_cgroups(setup, setup.service_network(), setup.template.env.clone())?;
        }
        Ok(Some(service))
    }

    /// The client of a drill with one copy. `options` have no roles.
    pub(crate) fn create_client(
        &self,
        options: &Options,
        judge: Option<Judge>,
        service: Option<RunningService>,
        faults: Vec<Fault>,
    ) -> Result<Client> {
        let mut selectors = options.selectors.clone();
        if !options.is_inside {
            selectors.insert(0, TargetSelector::Namespace(NetnsSelector::Here));
        }
        let observer = self.observe(faults, selectors)?;
        Client::new(self.setup, self.guard, options, judge, service, observer)
    }
}
