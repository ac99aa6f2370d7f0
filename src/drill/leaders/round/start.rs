//! Brings up a leader and a ready standby. A problem of the copies here ends the drill, because no fault has caused it.
//!
//! The second copy starts only once the first leads, since many services cannot initialize their cluster concurrently.

use std::time::Duration;

use anyhow::{Context, Error, Result, bail, ensure};

use super::PairRound;
use super::coordinator::RunningCoordinator;
use super::waits::PairState;
use crate::drill::lab::{History, LeaseId};
use crate::drill::leaders::judge::{CopyRecording, MIN_TERM, NotReady};
use crate::drill::service::Escape;
use crate::drill::stage::{Conclusive, Steps, Symptoms};
use crate::error::{Usage, is_of};
use crate::linux::copy_tree::copy_tree;

const FIRST: usize = 0;
const SECOND: usize = 1;
/// For how long the ready pair is watched without a fault.
const BASELINE: Duration = Duration::from_secs(3);
/// A copy that has exited this often without a fault cannot start.
const MAX_EXITS: usize = 4;
/// A longer lease is more likely to belong to something else than the election.
const MAX_TTL: Duration = Duration::from_secs(60);

impl PairRound<'_> {
    /// Records the leader and the TTL.
    pub(super) fn start_pair(&mut self) -> Result<()> {
        if let RunningCoordinator::Server(server) = &mut self.coordinator {
            self.context.start_server(server)?;
        }
        let setup_leases = self.run_setup_command()?;
        self.start_leader()?;

        self.phase(&format!("starting {}", self.name(SECOND)));
        self.start_copy(SECOND)?;
        self.await_first_pair()?;
        let ttl = self.find_ttl(&setup_leases)?;
        // A later sample then shows which connections last.
        for copy in &mut *self.copies {
            copy.sample()?;
        }
        self.context.job.begin_measuring(self.context.setup);
        self.watch_for(BASELINE)?;
        self.await_steady_term()?;
        let leader = self.await_first_pair()?;
        self.context.job.finish_measuring(self.context.setup);

        let mut recording = self.journal.lock();
        recording.ttl = ttl;
        recording.leader = leader;
        drop(recording);
        self.phase(&format!(
            "{} leads, and {} is ready; the TTL is {ttl:?}",
            self.name(leader),
            self.name(self.standby())
        ));
        Ok(())
    }

    /// Returns the leases of `--setup`.
    fn run_setup_command(&mut self) -> Result<Vec<LeaseId>> {
        let setup = self.context.setup;
        let Some(command) = &setup.options.setup else {
            return Ok(Vec::new());
        };
        self.phase("running --setup");
        let timeout = setup.options.limits.timeout;
        self.copies[FIRST].set_up(command, timeout, self.context.cancel)?;

        // Each copy expects its files in its own directory.
        let work = setup.work.real_path()?;
        for copy in SECOND..self.copies.len() {
            let copied = copy_tree(&work.join(self.name(FIRST)), &work.join(self.name(copy)));
            copied.with_context(|| format!("cannot copy the files in $PLAYDEAD_WORK to {}", self.name(copy)))?;
        }

        let RunningCoordinator::Etcd(etcd) = self.coordinator else { return Ok(Vec::new()) };
        Ok(History::of(etcd)?.leases()?.into_iter().map(|lease| lease.id).collect())
    }

    fn start_leader(&mut self) -> Result<()> {
        let name = self.name(FIRST);
        self.phase(&format!("starting {name}"));
        self.start_copy(FIRST)?;

        let timeout = self.context.setup.options.limits.timeout;
        let deadline = self.journal.now() + timeout;
        loop {
            self.poll()?;
            let leads = self.journal.lock().copies[FIRST].leads_at(self.journal.now());
            if leads && self.copies[FIRST].has_connected() {
                return Ok(());
            }

            let problem = if let Some(exits) = self.describe_exits(FIRST) {
                exits
            } else if self.journal.now() < deadline {
                continue;
            } else if leads {
                let coordinator = self.options.coordinator;
                format!("{name} passes --leads, but has not connected to {coordinator} within {timeout:?} (--timeout)")
            } else {
                format!("neither copy leads within {timeout:?} (--timeout) without a fault: {}", self.last_no(FIRST))
            };
            return Err(self.explain(FIRST, problem));
        }
    }

    fn await_first_pair(&mut self) -> Result<usize> {
        let state = self.await_pair(Self::require_sound_start);
        match state {
            Ok(PairState::Ready { leader }) => Ok(leader),
            Ok(PairState::TwoLeaders) => Err(both_lead()),
            Ok(PairState::NoLeader) => {
                let problem = format!("neither copy leads after the second one has started: {}", self.last_no(FIRST));
                Err(self.explain(FIRST, problem))
            }
            Ok(PairState::NotReady(NotReady { copy, reason, .. })) => {
                let limit = self.options.ready_within;
                let problem = format!(
                    "{} is not ready within {limit:?} (--ready-within) without a fault: {reason}",
                    self.name(copy)
                );
                Err(self.explain(copy, problem))
            }
            Err(error) if is_of::<Usage>(&error) => Err(error),
            Err(error) => match [FIRST, SECOND].into_iter().find(|copy| self.describe_exits(*copy).is_some()) {
                Some(copy) => Err(self.explain(copy, format!("{error:#}"))),
                None => Err(error),
            },
        }
    }

    /// A check that says yes only during each job would miss two leaders whose jobs alternate.
    fn await_steady_term(&mut self) -> Result<()> {
        let deadline = self.journal.now() + self.context.setup.options.limits.timeout.max(MIN_TERM);
        let has_steady_term = |copy: &CopyRecording| copy.leading_spans().iter().any(|term| term.length() >= MIN_TERM);
        while !self.journal.lock().copies.iter().any(has_steady_term) {
            self.require_sound_start()?;
            ensure!(
                self.journal.now() < deadline,
                "no copy leads for {MIN_TERM:?} in a row without a fault; --leads must succeed for as long as the copy \
                 is the leader, also between its jobs"
            );
            self.poll()?;
        }
        Ok(())
    }

    fn require_sound_start(&self) -> Result<()> {
        ensure!(self.journal.lock().two_leader_spans().is_empty(), both_lead());
        match self.describe_exits(FIRST).or_else(|| self.describe_exits(SECOND)) {
            Some(exits) => bail!(exits),
            None => Ok(()),
        }
    }

    /// `None` unless the copy keeps exiting.
    fn describe_exits(&self, copy: usize) -> Option<String> {
        let recording = self.journal.lock();
        let exits = &recording.copies[copy].exits;
        if exits.len() < MAX_EXITS {
            return None;
        }
        let advice = if self.copies[copy].has_left_processes { "; a daemon must stay in the foreground" } else { "" };
        Some(format!("{} does not stay up without a fault: it {}{advice}", self.name(copy), exits[0]))
    }

    fn last_no(&self, copy: usize) -> String {
        let failure = self.journal.last_failure(copy).unwrap_or("it does not keep exiting with 0".into());
        format!("--leads fails for {} ({failure})", self.name(copy))
    }

    fn explain(&mut self, copy: usize, problem: String) -> Error {
        let copy = &mut self.copies[copy];
        // The error must not be replaced by one of these.
        let _ = copy.sample();
        let _ = copy.service.stop();
        let symptoms = Symptoms { log: &copy.log(), escape: copy.service.escape.as_ref().map(Escape::for_service) };
        symptoms.explain(self.context, problem)
    }

    fn find_ttl(&mut self, setup_leases: &[LeaseId]) -> Result<Duration> {
        if let Some(ttl) = self.options.ttl {
            return Ok(ttl);
        }
        let history = History::of(self.coordinator.etcd()?)?;
        let mut leases = self.while_polling(|| history.leases())?;
        leases.retain(|lease| !setup_leases.contains(&lease.id));

        match leases.iter().map(|lease| lease.ttl).max() {
            Some(ttl) if ttl <= MAX_TTL => Ok(ttl),
            Some(ttl) => bail!(Usage(format!(
                "the longest lease TTL is {ttl:?}, above {MAX_TTL:?}; give the TTL of the leader's lock with --ttl"
            ))),
            None => {
                bail!(Usage("the copies have no lease; give the TTL of the leader's lock with --ttl".into()))
            }
        }
    }
}

fn both_lead() -> Error {
    Error::new(Conclusive(
        "both copies lead without a fault; check that --leads fails on a standby, and that each copy uses its own name \
         ($PLAYDEAD_COPY) and directory ($PLAYDEAD_WORK)",
    ))
}
