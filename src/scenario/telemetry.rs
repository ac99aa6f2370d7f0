//! Watches the cluster while the scenario plays, and records whatever changes.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::cancel::CancelToken;
use super::context::ScenarioContext;
use super::file::Telemetry;
use crate::cluster::{Snapshot, View};
use crate::record::{Event, Record, State};

pub(super) struct Watch<'a> {
    context: &'a ScenarioContext,
    how: &'a Telemetry,
    record: &'a Record,
    cancel: &'a CancelToken,
    looked: Instant,
    /// What was recorded last of each member, by the place that it was seen from.
    members: HashMap<(String, Option<String>), (State, Option<bool>)>,
    leader: Option<(Option<String>, Option<u64>)>,
}

impl<'a> Watch<'a> {
    /// Takes the first look.
    pub(super) fn begin(
        context: &'a ScenarioContext,
        how: &'a Telemetry,
        record: &'a Record,
        cancel: &'a CancelToken,
    ) -> Result<Self> {
        let (looked, members) = (Instant::now(), HashMap::new());
        let mut watch = Self { context, how, record, cancel, looked, members, leader: None };
        watch.look()?;
        Ok(watch)
    }

    /// Looks again and again until it is over; the last look ends in its own time, unless a signal comes.
    pub(super) fn run(mut self, over: &CancelToken) -> Result<()> {
        let every = self.how.every.0.max(Duration::from_millis(10));
        while over.sleep(every.saturating_sub(self.looked.elapsed())) {
            self.look()?;
        }
        Ok(())
    }

    fn look(&mut self) -> Result<()> {
        self.looked = Instant::now();
        match self.context.check_health(&self.how.from.get_ref().0, self.how.timeout.0, self.cancel) {
            Ok(seen) => self.record_changes(&seen),
            Err(_) if self.cancel.is_cancelled() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn record_changes(&mut self, seen: &Snapshot) {
        let asked_ms = self.record.ms(self.looked);
        for view in &seen.views {
            let now = (state(view), view.able());
            let (node, from) = (view.node.clone(), view.from.clone());
            if self.members.insert((node.clone(), from.clone()), now) != Some(now) {
                let (state, able) = now;
                self.record.add_to(
                    None,
                    Event::Member { node, from, state, asked_ms, able, why: view.reason().map(str::to_owned) },
                );
            }
        }
        let leads = (seen.leader().map(str::to_owned), seen.term());
        if self.leader.as_ref() != Some(&leads) {
            self.leader = Some(leads.clone());
            self.record.add_to(None, Event::Leader { leader: leads.0, term: leads.1, asked_ms });
        }
    }
}

fn state(view: &View) -> State {
    match (view.quorum(), view.live()) {
        (Some(true), _) => State::Quorum,
        (_, Some(true)) => State::Live,
        (None, None) => State::Unknown,
        (Some(false), _) | (_, Some(false)) => State::Silent,
    }
}
