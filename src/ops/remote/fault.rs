//! Commits a fault on several hosts at the same time, renews it, and heals it.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow, bail};
use jiff::Timestamp;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::call::Operation;
use super::host::{Clock, Host};
use crate::cluster::protocol::{Committed, PrepareReply, Request, nanos};
use crate::cluster::{REPLY_TIMEOUT, RemoteSession};
use crate::error::{NotRunning, is_of};
use crate::fault::{Kind, Lifetime, Name};
use crate::inject::{Dropped, Packets};
use crate::linux::thread::{at_once, lock, start};
use crate::linux::timer;
use crate::ops::dropped::DropReport;
use crate::ops::request::{HealRequest, RenewRequest};

/// The lease of a fault that lasts as long as this process. It bounds how long the fault outlives a killed controller.
pub(super) const HELD_LEASE: Duration = Duration::from_secs(10);
const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// The commit time is this far ahead, plus three of the slowest round trips.
const COMMIT_DELAY: Duration = Duration::from_millis(300);
/// How long after the commit time a host may take to reply, if the fault may have cut it off.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct RemoteFault {
    pub(crate) parts: Vec<RemotePart>,
    /// When the first lease expires, by the clock of this host.
    pub(crate) lease_ends: Timestamp,
}

/// The fault on one node.
pub(crate) struct RemotePart {
    pub(crate) node: String,
    pub(crate) namespace: String,
    pub(crate) plan: PrepareReply,
    /// `None` if the node did not reply, usually because the fault has cut it off.
    pub(crate) committed: Option<Committed>,
    /// How long after the scheduled time the node committed.
    pub(crate) committed_ms: Option<f64>,
    /// What a slow fault had dropped when it was healed.
    dropped: Option<Dropped>,
    clock: Clock,
    session: Arc<Mutex<RemoteSession>>,
    /// Dropping this stops the renewals.
    renewer: Option<Sender<()>>,
}

impl RemoteFault {
    /// Rolls back if one node fails, or if `is_interrupted`.
    pub(super) fn commit(
        parts: Vec<RemotePart>,
        lease: Duration,
        mut is_interrupted: impl FnMut() -> bool,
    ) -> Result<Self> {
        if is_interrupted() {
            bail!("interrupted; nothing was changed");
        }
        let slowest = parts.iter().map(|part| part.clock.round_trip).max().unwrap_or_default();
        let delay = COMMIT_DELAY + 3 * slowest;
        let commit_ns = i128::from(nanos(timer::now()? + delay));
        let lease_ends = Timestamp::from_second((Timestamp::now() + delay + lease).as_second() + 1)?;
        let schedule = |part: &RemotePart| {
            lock(&part.session).send(&Request::Commit { at_ns: u64::try_from(commit_ns + part.clock.ahead_ns)? })
        };
        let scheduled: Vec<_> = parts.iter().map(schedule).collect();

        let timeout = if parts.iter().any(RemotePart::is_held) { REPLY_TIMEOUT } else { COMMIT_TIMEOUT };
        let deadline = Instant::now() + delay + timeout + 3 * slowest;
        log::debug!("scheduled the commit on {} nodes in {} ms", parts.len(), delay.as_millis());
        let (mut fault, mut failure) = (Self { parts: Vec::new(), lease_ends }, None);
        for (mut part, scheduled) in parts.into_iter().zip(scheduled) {
            match scheduled.and_then(|()| part.await_commit(commit_ns, deadline)) {
                Ok(()) => fault.parts.push(part),
                Err(error) => {
                    failure = failure.or(Some(error.context(part.node.clone())));
                    // Unlike a session that replied with an error, a lost one may have committed or may still commit.
                    if lock(&part.session).is_unresponsive() {
                        sleep(deadline.saturating_duration_since(Instant::now()));
                        fault.parts.push(part);
                    }
                }
            }
        }
        let failure = failure.or_else(|| is_interrupted().then(|| anyhow!("interrupted")));
        match failure.or_else(|| fault.parts.iter_mut().try_for_each(RemotePart::start_renewing).err()) {
            Some(cause) => Err(fault.roll_back(&cause)),
            None => Ok(fault),
        }
    }

    /// Heals the nodes that are reachable. Returns `cause` with the result added.
    pub(crate) fn roll_back(mut self, cause: &Error) -> Error {
        let (mut healed, mut remaining) = (Vec::new(), Vec::new());
        for (node, result) in self.heal() {
            match result {
                Ok(_) => healed.push(node),
                Err(error) => {
                    log::debug!("{error:#}");
                    remaining.push(node);
                }
            }
        }
        let list = |prefix: &str, nodes: &[String]| {
            if nodes.is_empty() { String::new() } else { format!("; {prefix} {}", nodes.join(", ")) }
        };
        let expires = format!("the fault expires at {} on", self.lease_ends);
        anyhow!("{cause:#}{}{}", list("rolled back on", &healed), list(&expires, &remaining))
    }

    pub(crate) fn spread_ms(&self) -> Option<f64> {
        let times = || self.parts.iter().filter_map(|part| part.committed_ms);
        Some(times().reduce(f64::max)? - times().reduce(f64::min)?)
    }

    pub(crate) fn accuracy(&self) -> String {
        let Some(spread) = self.spread_ms() else { return "no node has replied".into() };
        let replied = self.parts.iter().filter(|part| part.committed.is_some());
        let (count, uncertain) = (replied.clone().count(), replied.map(RemotePart::uncertain_ms).fold(0.0, f64::max));
        let nodes = if count == self.parts.len() { String::new() } else { format!(" on the {count} that replied") };
        format!("applied{nodes} within {spread:.2} ms, clock uncertainty {uncertain:.2} ms")
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        let of_node = |RemotePart { node, committed, .. }: &RemotePart| match committed {
            Some(committed) => committed.notes.iter().map(|note| format!("{node}: {note}")).collect(),
            None => vec![format!("no reply from {node} after the commit; its fault expires at {}", self.lease_ends)],
        };
        self.parts.iter().flat_map(of_node).collect()
    }

    pub(crate) fn packets(&self) -> Result<Option<Packets>> {
        let counts = self.parts.iter().filter(|part| part.has_rules()).map(RemotePart::count);
        Ok(Packets::sum(counts.collect::<Result<Vec<_>>>()?))
    }

    /// Known after [`heal`](Self::heal), if the fault is slow and every node has replied.
    pub(crate) fn dropped(&self) -> Option<Dropped> {
        self.parts.iter().map(|part| part.dropped).reduce(|sum, part| Some(sum? + part?))?
    }

    /// The nodes whose `via` now leads to another namespace. An open session keeps the old one alive, so this logs in again.
    pub(crate) fn restarted_nodes(&self) -> Vec<&str> {
        let has_restarted = |part: &RemotePart| {
            let mut session = lock(&part.session);
            if session.is_unresponsive() {
                return Ok(false);
            }
            let login = RemoteSession::open(&session.node, REPLY_TIMEOUT);
            Ok(login.map_or_else(|error| is_of::<NotRunning>(&error), |(_, hello)| hello.namespace != part.namespace))
        };
        let results = at_once(self.parts.iter().map(|part| || has_restarted(part)).collect());
        self.parts
            .iter()
            .zip(results)
            .filter(|(_, result)| matches!(result, Ok(true)))
            .map(|(part, _)| part.node.as_str())
            .collect()
    }

    /// Returns the final count of each node. It is `None` unless the node confirms that the fault has lasted.
    pub(crate) fn heal(&mut self) -> Vec<(String, Result<Option<Packets>>)> {
        self.parts.retain(RemotePart::has_rules);
        let counts = at_once(self.parts.iter_mut().map(|part| || part.heal(self.lease_ends)).collect());
        self.parts.iter().map(|part| part.node.clone()).zip(counts).collect()
    }
}

impl RemotePart {
    pub(super) fn new(Host { session, hello, clock }: Host, plan: PrepareReply) -> Self {
        let (node, session) = (session.node.name.clone(), Arc::new(Mutex::new(session)));
        Self {
            node,
            namespace: hello.namespace,
            plan,
            committed: None,
            committed_ms: None,
            dropped: None,
            clock,
            session,
            renewer: None,
        }
    }

    pub(crate) fn has_rules(&self) -> bool {
        !self.plan.rules.is_empty()
    }

    /// The uncertainty of `committed_ms`.
    pub(crate) fn uncertain_ms(&self) -> f64 {
        self.clock.round_trip.as_secs_f64() * 1e3 / 2.0
    }

    fn is_held(&self) -> bool {
        self.plan.fault.lifetime == Lifetime::Held
    }

    /// A held fault needs a reply, or a test could start against a host that commits only later.
    fn await_commit(&mut self, scheduled_ns: i128, deadline: Instant) -> Result<()> {
        self.committed = lock(&self.session).receive(deadline.saturating_duration_since(Instant::now()))?;
        if self.committed.is_none() && self.is_held() {
            bail!("the host did not confirm the commit within {} s", REPLY_TIMEOUT.as_secs());
        }
        #[expect(clippy::cast_precision_loss, reason = "the difference is small")]
        let late_ms =
            |committed: &Committed| (i128::from(committed.at_ns) - self.clock.ahead_ns - scheduled_ns) as f64 / 1e6;
        self.committed_ms = self.committed.as_ref().map(late_ms);
        Ok(())
    }

    fn start_renewing(&mut self) -> Result<()> {
        if !self.is_held() || !self.has_rules() {
            return Ok(());
        }
        let (session, name) = (Arc::downgrade(&self.session), self.plan.fault.name.clone());
        let (renewer, stopped) = channel();
        start(move || {
            while stopped.recv_timeout(RENEW_INTERVAL) == Err(RecvTimeoutError::Timeout)
                && let Some(session) = session.upgrade()
            {
                // The next attempt may still be in time.
                if let Err(error) = renew(&mut lock(&session), &name) {
                    log::debug!("cannot renew {name}: {error:#}");
                }
            }
        })?;
        self.renewer = Some(renewer);
        Ok(())
    }

    fn count(&self) -> Result<Option<Packets>> {
        lock(&self.session).call(&Request::Count { name: self.plan.fault.name.clone(), heal: false }, REPLY_TIMEOUT)
    }

    fn count_dropped(&self) -> Result<Dropped> {
        #[derive(Deserialize)]
        struct Counters {
            dropped: DropReport,
        }
        let request = Operation::Counters { name: &self.plan.fault.name };
        Ok(lock(&self.session).call::<Counters>(&request, REPLY_TIMEOUT)?.dropped.causes)
    }

    fn heal_and_count(&self) -> Result<Option<Packets>> {
        lock(&self.session).call(&Request::Count { name: self.plan.fault.name.clone(), heal: true }, REPLY_TIMEOUT)
    }

    fn heal(&mut self, lease_ends: Timestamp) -> Result<Option<Packets>> {
        let (name, was_renewed) = (&self.plan.fault.name, self.renewer.take().is_some());
        // An expired lease cannot be renewed, so one last renewal proves that there was no gap.
        let has_lasted = !was_renewed || renew(&mut lock(&self.session), name).is_ok();
        if has_lasted && matches!(self.plan.fault.kind, Kind::Slow(_)) {
            self.dropped = self.count_dropped().ok();
        }
        if let Ok(packets) = self.heal_and_count() {
            return Ok(packets.filter(|_| has_lasted));
        }
        // The node may be reachable again although the session is lost.
        let request = HealRequest { names: vec![name.to_string()], ..HealRequest::default() };
        let healed = RemoteSession::start(&lock(&self.session).node)
            .and_then(|mut session| session.call::<IgnoredAny>(&Operation::Heal(&request), 2 * REPLY_TIMEOUT));
        let end = if was_renewed { format!("within {} s", HELD_LEASE.as_secs()) } else { format!("at {lease_ends}") };
        healed
            .map(|_| None)
            .map_err(|error| anyhow!("cannot heal {name} on {} ({error:#}); the fault expires {end}", self.node))
    }
}

fn renew(session: &mut RemoteSession, name: &Name) -> Result<()> {
    // `renew` alone would also extend another fault that has taken over the name.
    let own: Option<Packets> = session.call(&Request::Count { name: name.clone(), heal: false }, REPLY_TIMEOUT)?;
    own.context("the fault was removed")?;
    let request = RenewRequest { name: name.clone(), lease: HELD_LEASE };
    session.call::<IgnoredAny>(&Operation::Renew(&request), REPLY_TIMEOUT).map(drop)
}
