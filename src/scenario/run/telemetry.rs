//! Polls the cluster's health during a scenario and records changes.

use std::collections::HashMap;
use std::mem::replace;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::cleanup::cancel::CancelToken;
use crate::cluster::{Evidence, Live, Snapshot, View};
use crate::record::{Event, HealthEvidence, MemberState, Observed, Record};
use crate::scenario::context::ScenarioContext;
use crate::scenario::file::Telemetry;

const MIN_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Watch<'a> {
    context: &'a ScenarioContext,
    config: &'a Telemetry,
    record: &'a Record,
    cancel: &'a CancelToken,
    last_poll: Instant,
    /// The last recorded state, keyed by member and observer.
    members: HashMap<(String, Option<String>), (MemberState, Option<bool>)>,
    leader: Option<(Option<String>, Option<u64>)>,
}

impl<'a> Watch<'a> {
    /// Runs the first health check and records the initial state.
    pub(super) fn begin(
        context: &'a ScenarioContext,
        config: &'a Telemetry,
        record: &'a Record,
        cancel: &'a CancelToken,
    ) -> Result<Self> {
        let mut watch =
            Self { context, config, record, cancel, last_poll: Instant::now(), members: HashMap::new(), leader: None };
        watch.poll()?;
        Ok(watch)
    }

    /// Polls until `stop` is cancelled. A health check in progress runs to completion unless a signal cancels the run.
    pub(in crate::scenario) fn run(mut self, stop: &CancelToken) -> Result<()> {
        let every = self.config.every.0.max(MIN_INTERVAL);
        while stop.sleep(every.saturating_sub(self.last_poll.elapsed())) {
            self.poll()?;
        }
        Ok(())
    }

    fn poll(&mut self) -> Result<()> {
        let previous_poll = replace(&mut self.last_poll, Instant::now());
        let evidence = if self.config.active { Evidence::Active } else { Evidence::Passive };
        match self.context.check_health(evidence, &self.config.from.get_ref().0, self.config.timeout.0, self.cancel) {
            Ok(snapshot) => self.record_changes(&snapshot, previous_poll),
            Err(_) if self.cancel.is_cancelled() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn record_changes(&mut self, snapshot: &Snapshot, previous_poll: Instant) {
        let asked_ms = self.record.ms(self.last_poll);
        let unchanged_ms = if self.leader.is_some() { Some(self.record.ms(previous_poll)) } else { None };
        let observed = |is_active: bool| Observed {
            asked_ms,
            unchanged_ms,
            evidence: if is_active { HealthEvidence::Active } else { HealthEvidence::Passive },
        };
        for view in &snapshot.views {
            let now = (state(view), view.able());
            let node = view.node.clone();
            let from = view.from.clone();
            if self.members.insert((node.clone(), from.clone()), now) != Some(now) {
                let (state, able) = now;
                self.record.add_to(
                    None,
                    Event::Member {
                        node,
                        from,
                        state,
                        observed: observed(view.answer.evidence.is_active()),
                        able,
                        why: view.reason().map(str::to_owned),
                    },
                );
            }
        }
        let leadership = (snapshot.leader().map(str::to_owned), snapshot.term());
        if self.leader.as_ref() != Some(&leadership) {
            self.leader = Some(leadership.clone());
            let observed = observed(snapshot.views.iter().any(|view| view.answer.evidence.is_active()));
            self.record.add_to(None, Event::Leader { leader: leadership.0, term: leadership.1, observed });
        }
    }
}

fn state(view: &View) -> MemberState {
    // An observer's row shows what a client gets, and a client does not use the peer port.
    let is_silent_for_clients = view.from.is_some() && view.answer.live == Live::PeerPort;
    match (view.quorum(), view.live()) {
        (Some(true), _) => MemberState::Quorum,
        (Some(false), _) if is_silent_for_clients => MemberState::Silent,
        (_, Some(true)) => MemberState::Live,
        (None, None) => MemberState::Unknown,
        (Some(false), _) | (_, Some(false)) => MemberState::Silent,
    }
}
