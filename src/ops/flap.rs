//! Runs a flapping fault on its own thread.

use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;

use anyhow::{Result, anyhow};

use crate::error::LeaseLapsed;
use crate::fault::FlapSchedule;
use crate::inject::{FlapReport, Flapping, LocalFault, Packets, Transition};
use crate::linux::thread::start;
use crate::linux::timer::{Stop, Timer};

pub(crate) enum FlapEvent {
    Transition(Transition),
    /// The fault is healed. `is_complete` is false if it was stopped or failed.
    Finished {
        is_complete: bool,
    },
}

pub(super) struct Flap {
    flapping: Arc<Flapping>,
    schedule: FlapSchedule,
    thread: Option<(Stop, JoinHandle<Result<FlapReport>>)>,
    /// Set just before the tables are deleted.
    final_packets: Arc<OnceLock<Option<Packets>>>,
}

impl Flap {
    pub(super) fn new(flapping: Flapping, schedule: FlapSchedule) -> Self {
        Self { flapping: Arc::new(flapping), schedule, thread: None, final_packets: Arc::default() }
    }

    pub(super) fn fault(&self) -> &LocalFault {
        &self.flapping.fault
    }

    /// Returns after the first activation, so that the next command or step never sees a healthy peer first.
    pub(super) fn start(&mut self, listener: impl Fn(FlapEvent) + Send + 'static) -> Result<()> {
        let (flapping, final_packets) = (Arc::clone(&self.flapping), Arc::clone(&self.final_packets));
        let (schedule, (timer, stop)) = (self.schedule, Timer::new()?);
        let (on_transition, transitions) = mpsc::channel();
        let thread = start(move || {
            let report = flapping.run(&schedule, &timer, |transition| {
                let _ = on_transition.send(());
                listener(FlapEvent::Transition(transition));
            });
            final_packets.get_or_init(|| report.as_ref().ok()?.packets());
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

    pub(super) fn has_finished(&self) -> bool {
        self.final_packets.get().is_some()
    }

    pub(super) fn packets(&self) -> Result<Option<Packets>> {
        let current = Packets::sum(self.flapping.hits()?.iter().map(|(_, hits)| Some(hits.packets())));
        Ok(self.final_packets.get().copied().unwrap_or(current))
    }

    pub(super) fn stop(&mut self) -> Result<FlapReport> {
        let Some((stop, thread)) = self.thread.take() else { return Ok(FlapReport::default()) };
        drop(stop);
        thread.join().map_err(|_| anyhow!("the flap thread panicked"))?
    }
}
