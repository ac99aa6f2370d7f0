//! Runs a flapping fault on its own thread.

use std::ops::Add;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;

use anyhow::{Context, Error, Result, anyhow, bail};

use super::{FlapReport, Flapping, Transition};
use crate::error::LeaseLapsed;
use crate::fault::FlapSchedule;
use crate::inject::{BothHits, LocalFault, Packets};
use crate::linux::thread::start;
use crate::linux::timer::{Stop, Timer};

pub(crate) enum FlapEvent {
    Transition(Transition),
    /// The fault is healed. `is_complete` is false if it was stopped or failed.
    Finished {
        is_complete: bool,
    },
}

/// The final counters by namespace, or why flapping failed.
type Outcome = Result<Vec<(String, BothHits)>, String>;

pub(crate) struct FlapRunner {
    flapping: Arc<Flapping>,
    schedule: FlapSchedule,
    thread: Option<(Stop, JoinHandle<Result<FlapReport>>)>,
    /// Set just before the tables are deleted.
    outcome: Arc<OnceLock<Outcome>>,
}

impl FlapRunner {
    pub(crate) fn new(flapping: Flapping, schedule: FlapSchedule) -> Self {
        Self { flapping: Arc::new(flapping), schedule, thread: None, outcome: Arc::default() }
    }

    pub(crate) fn fault(&self) -> &LocalFault {
        &self.flapping.fault
    }

    /// Returns after the first activation, so that the next command or step never sees a healthy peer first.
    pub(crate) fn start(&mut self, listener: impl Fn(FlapEvent) + Send + 'static) -> Result<()> {
        let (flapping, outcome) = (Arc::clone(&self.flapping), Arc::clone(&self.outcome));
        let (schedule, (timer, stop)) = (self.schedule, Timer::new()?);
        let (on_transition, transitions) = mpsc::channel();
        let thread = start(move || {
            let report = flapping.run(&schedule, &timer, |transition| {
                let _ = on_transition.send(());
                listener(FlapEvent::Transition(transition));
            });
            outcome.get_or_init(|| {
                report.as_ref().map(|report| report.hits.clone()).map_err(|error| format!("{error:#}"))
            });
            // If this fails, the inactive tables end with their sockets. Only a bypassed slow link affects the result.
            let mut errors = flapping.fault.heal().into_iter().filter_map(Result::err);
            let bypassed = errors.find(|error| error.is::<LeaseLapsed>() && flapping.fault.needs_holder());
            let report = bypassed.map_or(report, Err);
            listener(FlapEvent::Finished { is_complete: report.as_ref().is_ok_and(|report| report.is_complete) });
            report
        })?;
        self.thread = Some((stop, thread));
        // If the thread ends without a transition, `stop` reports why.
        let _ = transitions.recv();
        Ok(())
    }

    pub(crate) fn has_finished(&self) -> bool {
        self.outcome.get().is_some()
    }

    /// Fails if flapping has ended with an error.
    pub(crate) fn check(&self) -> Result<()> {
        if let Some(Err(reason)) = self.outcome.get() {
            bail!("flapping failed: {reason}");
        }
        Ok(())
    }

    /// The counters of the namespaces that have the fault, or that had it when flapping ended.
    fn counters(&self) -> Result<Vec<BothHits>> {
        // The outcome is read last, because the tables may be deleted meanwhile.
        let current = self.flapping.hits();
        let all = self.outcome.get().map_or(current, |outcome| Ok(outcome.clone().unwrap_or_default()))?;
        Ok(all.into_iter().map(|(_, hits)| hits).collect())
    }

    pub(crate) fn packets(&self) -> Result<Option<Packets>> {
        Ok(Packets::sum(self.counters()?.into_iter().map(|hits| Some(hits.packets()))))
    }

    /// The sum over all namespaces. Fails if the fault is gone from any of them.
    pub(crate) fn hits(&self) -> Result<BothHits> {
        let counters = self.counters()?;
        self.check()?;
        if counters.len() < self.fault().active_parts().count() {
            bail!("{} was removed by another process", self.fault().name().context("the fault has no name")?);
        }
        Ok(counters.into_iter().fold(BothHits::default(), Add::add))
    }

    /// Removes the fault and restores those that it replaced. Returns `cause` with the result added.
    pub(crate) fn roll_back(mut self, cause: Error) -> Error {
        // The thread uses the same netlink sockets. `cause` matters more than its result.
        drop(self.stop());
        self.fault().roll_back(cause)
    }

    pub(crate) fn stop(&mut self) -> Result<FlapReport> {
        let Some((stop, thread)) = self.thread.take() else { return Ok(FlapReport::default()) };
        drop(stop);
        thread.join().map_err(|_| anyhow!("the flap thread panicked"))?
    }
}
