//! Waits while the copies run. Every wait restarts a copy that exits, and none ends because the round has passed.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::PairRound;
use crate::drill::leaders::judge::{CopyRecording, NotReady, Span};
use crate::drill::stage::{RoundContext, Steps};
use crate::record::Event;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// Two leaders show only in this many checks, so a watch lasts longer if the checks are slow.
const MIN_CHECKS: usize = 3;

/// How the wait for a leader and a ready standby has ended.
pub(super) enum PairState {
    Ready { leader: usize },
    NotReady(NotReady),
    TwoLeaders,
    NoLeader,
}

impl<'a> Steps<'a> for PairRound<'a> {
    fn context(&self) -> &'a RoundContext<'a> {
        self.context
    }

    fn poll_until(&mut self, mut is_over: impl FnMut() -> bool) -> Result<()> {
        while !is_over() {
            self.poll()?;
        }
        Ok(())
    }
}

impl PairRound<'_> {
    /// Waits for a moment, and does whatever is due.
    pub(super) fn poll(&mut self) -> Result<()> {
        ensure!(self.context.cancel.sleep(POLL_INTERVAL), "interrupted");
        self.journal.take_error()?;
        self.coordinator.poll()?;
        for copy in 0..self.copies.len() {
            self.supervise(copy)?;
        }
        Ok(())
    }

    fn supervise(&mut self, copy: usize) -> Result<()> {
        // A fatal signal, such as that of an alarm, ends even a frozen process. Its supervisor would be frozen too.
        if self.journal.lock().copies[copy].is_frozen() {
            return Ok(());
        }
        let now = self.journal.now();
        if let Some(exit) = self.copies[copy].take_exit()? {
            let recorded = &mut self.journal.lock().copies[copy];
            recorded.begin_downtime(now);
            recorded.exits.push(exit);
            self.restarts[copy] = Some(Instant::now() + RESTART_PAUSE);
        }

        if self.restarts[copy].is_some_and(|time| Instant::now() >= time) {
            self.start_copy(copy)?;
        }
        self.copies[copy].poll()
    }

    pub(super) fn start_copy(&mut self, copy: usize) -> Result<()> {
        self.restarts[copy] = None;
        self.copies[copy].start()?;
        self.journal.lock().copies[copy].end_absence(self.journal.now());
        self.record_action(copy, "start");
        Ok(())
    }

    pub(super) fn record_action(&self, copy: usize, action: &str) {
        self.context.record.add(Event::Node { node: self.name(copy), did: action.into(), pid: None });
    }

    pub(super) fn watch_for(&mut self, time: Duration) -> Result<()> {
        let start = self.journal.now();
        let is_checked = |copy: &CopyRecording| copy.is_absent() || copy.count_checks_since(start) >= MIN_CHECKS;
        let journal = self.journal;
        self.poll_until(|| journal.now() >= start + time && journal.lock().copies.iter().all(is_checked))
    }

    /// Waits until a copy that is not cut off leads steadily. Returns false if that is overdue.
    pub(super) fn await_leader(&mut self) -> Result<bool> {
        let start = self.journal.now();
        loop {
            self.poll()?;
            let recording = self.journal.lock();
            if recording.time_to_leader(start).is_some() {
                return Ok(true);
            }
            if recording.is_leader_overdue() {
                return Ok(false);
            }
        }
    }

    /// Waits until one copy leads and the others are ready. `check` can end the wait with an error.
    pub(super) fn await_pair(&mut self, check: impl Fn(&Self) -> Result<()>) -> Result<PairState> {
        let start = self.journal.now();
        let state = loop {
            self.poll()?;
            check(self)?;
            if let Some(state) = self.pair_state(start) {
                break state;
            }
        };
        for copy in self.copies.iter_mut() {
            copy.check_readiness(false);
        }
        Ok(state)
    }

    /// `None` while the wait that began at `start` must go on.
    fn pair_state(&mut self, start: Duration) -> Option<PairState> {
        let recording = self.journal.lock();
        let waited = Span { start, end: recording.end };
        let is_late = waited.length() > self.options.ready_within;

        let leader = match recording.leaders_at(waited.end)[..] {
            [leader] => leader,
            [] => {
                let is_overdue = if recording.has_fault_begun() { recording.is_leader_overdue() } else { is_late };
                return is_overdue.then_some(PairState::NoLeader);
            }
            _ => return (!recording.two_leader_spans().is_empty()).then_some(PairState::TwoLeaders),
        };
        drop(recording);

        for copy in 0..self.joined {
            self.copies[copy].check_readiness(copy != leader);
        }
        for standby in (0..self.joined).filter(|copy| *copy != leader) {
            if let Some(reason) = self.copies[standby].reason_for_not_ready(self.options.coordinator) {
                return is_late.then_some(PairState::NotReady(NotReady { copy: standby, waited, reason }));
            }
        }
        Some(PairState::Ready { leader })
    }
}
