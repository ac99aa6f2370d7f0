//! Runs a flapping fault on its own thread.

use std::ops::Add;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;

use anyhow::{Context, Error, Result, anyhow, bail};

use super::{FlapReport, Flapping, Transition};
use crate::error::LeaseLapsed;
use crate::fault::FlapSchedule;
use crate::inject::commit::local_fault::Removal;
use crate::inject::{BothHits, Cause, FaultEvidence, LocalFault, Packets};
use crate::linux::process::signals::{WAKE, signal_own_process};
use crate::linux::thread::start;
use crate::linux::timer::{Stop, Timer};

pub(crate) enum FlapEvent {
    Transition(Transition),
    /// The fault is healed. `is_complete` is false if it was stopped or failed.
    Finished {
        is_complete: bool,
    },
}

impl FlapEvent {
    /// A listener for a holder that waits for signals.
    pub(crate) fn wake_at_end(self) {
        if let Self::Finished { .. } = self {
            signal_own_process(WAKE);
        }
    }
}

/// Taken just before the tables are deleted.
struct LastReading {
    /// The counters by namespace, or why flapping failed.
    hits: Result<Vec<(String, BothHits)>, String>,
    evidence: FaultEvidence,
}

#[derive(Default)]
pub(in crate::inject) struct Ending {
    /// `None` if flapping failed.
    pub(in crate::inject) report: Option<FlapReport>,
    pub(in crate::inject) removal: Removal,
}

pub(crate) struct FlapRunner {
    flapping: Arc<Flapping>,
    schedule: FlapSchedule,
    thread: Option<(Stop, JoinHandle<Ending>)>,
    last_reading: Arc<OnceLock<LastReading>>,
}

impl FlapRunner {
    pub(crate) fn new(flapping: Flapping, schedule: FlapSchedule) -> Self {
        Self { flapping: Arc::new(flapping), schedule, thread: None, last_reading: Arc::default() }
    }

    pub(crate) fn fault(&self) -> &LocalFault {
        &self.flapping.fault
    }

    /// Returns after the first activation has closed the open connections, so that the next command or step sees what
    /// it would see under a steady fault. Closing may delay the return by up to half of the first active phase.
    pub(crate) fn start(&mut self, listener: impl Fn(FlapEvent) + Send + 'static) -> Result<()> {
        let flapping = Arc::clone(&self.flapping);
        let last_reading = Arc::clone(&self.last_reading);
        let schedule = self.schedule;
        let (timer, stop) = Timer::new()?;
        let (on_first_activation, first_activation) = mpsc::channel();
        let thread = start(move || {
            let report = flapping.run(&schedule, &timer, on_first_activation, |transition| {
                listener(FlapEvent::Transition(transition));
            });
            let ending = finish(&flapping.fault, report, &last_reading);
            listener(FlapEvent::Finished { is_complete: ending.is_complete() });
            ending
        })?;
        self.thread = Some((stop, thread));

        // If the thread ends without a transition, `stop` reports why.
        let _ = first_activation.recv();
        let first_phase = schedule.edges().find(|edge| !edge.down).map_or(schedule.down, |end| end.at);
        let _ = first_activation.recv_timeout(first_phase / 2);
        Ok(())
    }

    pub(crate) fn has_finished(&self) -> bool {
        self.last_reading.get().is_some()
    }

    /// Fails if flapping has ended with an error.
    pub(crate) fn check(&self) -> Result<()> {
        if let Some(LastReading { hits: Err(reason), .. }) = self.last_reading.get() {
            bail!("flapping failed: {reason}");
        }
        Ok(())
    }

    /// The counters of the namespaces that have the fault, or that had it when flapping ended.
    fn counters(&self) -> Result<Vec<BothHits>> {
        // The last reading takes precedence, because the tables may be deleted meanwhile.
        let current = self.flapping.hits();
        let all = self.last_reading.get().map_or(current, |last| Ok(last.hits.clone().unwrap_or_default()))?;
        Ok(all.into_iter().map(|(_, hits)| hits).collect())
    }

    /// The evidence so far, or at the end of flapping.
    pub(crate) fn evidence(&self) -> Result<FaultEvidence> {
        let packets = Packets::sum(self.counters()?.into_iter().map(|hits| Some(hits.without_checks())));
        let current = self.fault().evidence(packets);
        self.last_reading.get().map_or(current, |last| Ok(last.evidence.clone()))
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

    pub(in crate::inject) fn stop(&mut self) -> Result<Ending> {
        let Some((stop, thread)) = self.thread.take() else { return Ok(Ending::default()) };
        drop(stop);
        thread.join().map_err(|_| anyhow!("the flap thread panicked"))
    }
}

impl Ending {
    fn is_complete(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.is_complete) && !self.removal.evidence.has(Cause::Lapsed)
    }
}

/// Takes the last reading, and heals the fault.
fn finish(fault: &LocalFault, report: Result<FlapReport>, last_reading: &OnceLock<LastReading>) -> Ending {
    let hits = report.as_ref().map(|report| report.hits.clone()).map_err(|error| format!("{error:#}"));
    let packets = report.as_ref().ok().and_then(FlapReport::packets);
    let evidence = fault.evidence(packets).unwrap_or_else(|error| FaultEvidence::unverified(&error));
    last_reading.get_or_init(|| LastReading { hits, evidence });

    // If healing fails, the inactive tables end with their sockets.
    let mut removal = Removal { evidence: fault.heal().evidence, errors: Vec::new() };
    removal.evidence.packets = removal.evidence.packets.or(packets);

    match report {
        Ok(report) => return Ending { report: Some(report), removal },
        // The evidence has the lapse.
        Err(error) if error.is::<LeaseLapsed>() => {}
        Err(error) => removal.errors.push(error),
    }
    Ending { report: None, removal }
}
