//! The fault on one remote node: its commit, its renewals and its evidence.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use jiff::Timestamp;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::call::Operation;
use super::host::{Clock, Host};
use crate::cluster::Node;
use crate::fault::partition::shares::NodeFacts;
use crate::fault::{Lifetime, Name};
use crate::id::ProcessId;
use crate::inject::{Cause, FaultEvidence, Packets, RemoteView};
use crate::linux::process::signals::{WAKE, signal_own_process};
use crate::linux::thread::{lock, start};
use crate::ops::request::{HealRequest, RenewRequest};
use crate::session::protocol::{Committed, PrepareReply, Request};
use crate::session::{Client, REPLY_TIMEOUT};

/// The lease of a fault that lasts as long as this process. It bounds how long the fault outlives a killed controller.
pub(super) const HELD_LEASE: Duration = Duration::from_secs(10);
const RENEW_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct RemotePart {
    pub(super) node: Node,
    pub(super) namespace: String,
    /// From the time when the fault was planned.
    pub(super) facts: NodeFacts,
    pub(super) plan: PrepareReply,
    /// Whether the fault cuts the node's login. Never set for a held fault.
    pub(super) is_cut_off: bool,
    /// `None` if the node did not reply.
    pub(super) committed: Option<Committed>,
    /// How long after the scheduled time the node committed.
    pub(super) committed_ms: Option<f64>,
    pub(super) clock: Clock,
    session: Arc<Mutex<Client>>,
    /// Dropping this stops the renewals.
    renewer: Option<Sender<()>>,
    /// Set by the renewals, which then send a wake signal.
    is_replaced: Arc<AtomicBool>,
}

impl RemotePart {
    pub(super) fn new(Host { node, session, hello, clock }: Host, plan: PrepareReply) -> Self {
        let facts = NodeFacts { name: node.name.clone(), ..hello.facts };
        Self {
            node,
            namespace: hello.namespace,
            facts,
            plan,
            is_cut_off: false,
            committed: None,
            committed_ms: None,
            clock,
            session: Arc::new(Mutex::new(session)),
            renewer: None,
            is_replaced: Arc::default(),
        }
    }

    pub(super) fn has_rules(&self) -> bool {
        !self.plan.rules.is_empty()
    }

    pub(super) fn is_held(&self) -> bool {
        self.plan.fault.lifetime == Lifetime::Held
    }

    /// Whether another fault has replaced this held one.
    pub(super) fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }

    pub(super) fn session_pid(&self) -> ProcessId {
        lock(&self.session).pid()
    }

    pub(super) fn is_unresponsive(&self) -> bool {
        lock(&self.session).is_unresponsive()
    }

    /// `commit_ns` is a time of this host's monotonic clock.
    pub(super) fn schedule_commit(&self, commit_ns: i128) -> Result<()> {
        lock(&self.session).send(&Request::Commit { at_ns: u64::try_from(commit_ns + self.clock.ahead_ns)? })
    }

    /// Requires a reply unless the node is cut off, or a test could start against a host that has not committed.
    pub(super) fn await_commit(&mut self, scheduled_ns: i128, deadline: Instant) -> Result<()> {
        self.committed = lock(&self.session).receive(deadline.saturating_duration_since(Instant::now()))?;
        if self.committed.is_none() && !self.is_cut_off {
            bail!(
                "the host did not confirm the commit within {} s (check its load and connection; if the fault cuts a \
                 hop of `via`, run playdead on that host)",
                REPLY_TIMEOUT.as_secs()
            );
        }
        #[expect(clippy::cast_precision_loss, reason = "the difference is small")]
        let late_ms =
            |committed: &Committed| (i128::from(committed.at_ns) - self.clock.ahead_ns - scheduled_ns) as f64 / 1e6;
        self.committed_ms = self.committed.as_ref().map(late_ms);
        Ok(())
    }

    pub(super) fn start_renewing(&mut self) -> Result<()> {
        if !self.is_held() || !self.has_rules() {
            return Ok(());
        }
        let session = Arc::downgrade(&self.session);
        let name = self.plan.fault.name.clone();
        let (renewer, stopped) = channel();
        let is_replaced = Arc::clone(&self.is_replaced);
        start(move || {
            while stopped.recv_timeout(RENEW_INTERVAL) == Err(RecvTimeoutError::Timeout)
                && let Some(session) = session.upgrade()
            {
                let mut session = lock(&session);
                let Err(error) = renew(&mut session, &name) else { continue };
                if was_replaced(&mut session, &name).unwrap_or(false) {
                    is_replaced.store(true, Ordering::Relaxed);
                    return signal_own_process(WAKE);
                }
                // The next attempt may still be in time.
                log::debug!("cannot renew {name}: {error:#}");
            }
        })?;
        self.renewer = Some(renewer);
        Ok(())
    }

    /// The host's evidence. With `heal`, the host heals the fault first.
    pub(super) fn evidence(&self, heal: bool) -> Result<FaultEvidence> {
        let request = Operation::Outcome { key: &self.plan.fault.name, heal };
        let Outcome { evidence, raw_packets } = lock(&self.session).call(&request, REPLY_TIMEOUT)?;
        Ok(FaultEvidence { packets: raw_packets, ..evidence })
    }

    /// Fails if the fault may still be active. `lease_ends` is for that message.
    pub(super) fn heal(&mut self, lease_ends: Timestamp) -> Result<FaultEvidence> {
        let name = &self.plan.fault.name;
        let node = &self.node.name;
        let was_renewed = self.renewer.take().is_some();
        // An expired lease cannot be renewed, so one last renewal proves that there was no gap.
        let has_gap = was_renewed && renew(&mut lock(&self.session), name).is_err();
        if let Ok(mut evidence) = self.evidence(true) {
            if has_gap && evidence.early_ends.is_empty() {
                evidence.early_ends.insert(Cause::Lapsed.with(format!("its lease on {node} was not renewed in time")));
            } else if has_gap && !evidence.has(Cause::Lapsed) && !evidence.has(Cause::Replaced) {
                evidence.early_ends.insert(Cause::Unrenewable.with(format!("it could not be renewed on {node}")));
            }
            return Ok(evidence);
        }
        // The node may be reachable again although the session is lost.
        let request = HealRequest { names: vec![name.to_string()], ..HealRequest::default() }.for_host();
        let healed = (self.node.start_session(2 * REPLY_TIMEOUT))
            .and_then(|mut session| session.call::<IgnoredAny>(&Operation::Heal(&request), 2 * REPLY_TIMEOUT));
        let end = if was_renewed { format!("within {} s", HELD_LEASE.as_secs()) } else { format!("at {lease_ends}") };
        healed.map_err(|error| anyhow!("cannot heal {name} on {node} ({error:#}); the fault expires {end}"))?;
        // A fault with its own lease may have been meant to cut the connection.
        let cause = if was_renewed { Cause::Lapsed } else { Cause::Unverified };
        Ok(FaultEvidence {
            early_ends: [cause.with(format!("the connection to {node} was lost"))].into(),
            ..FaultEvidence::default()
        })
    }

    pub(super) fn view(&self) -> RemoteView<'_> {
        RemoteView {
            facts: &self.facts,
            peers: &self.plan.fault.peers,
            has_rules: self.has_rules(),
            has_declared_addresses: !self.node.addresses.is_empty(),
            log_in: Box::new(|| self.log_in()),
        }
    }

    fn log_in(&self) -> Result<NodeFacts> {
        // Another login would only time out too.
        ensure!(!self.is_unresponsive(), "{} does not reply", self.node.name);
        let (_, hello) = self.node.open_session(REPLY_TIMEOUT)?;
        Ok(hello.facts)
    }
}

/// A host's reply to `outcome`.
#[derive(Deserialize)]
struct Outcome {
    #[serde(flatten)]
    evidence: FaultEvidence,
    /// The counts even without a witness, which another host may have.
    raw_packets: Option<Packets>,
}

fn renew(session: &mut Client, name: &Name) -> Result<()> {
    // `renew` alone would also extend another fault that has taken over the name.
    let own: Option<Packets> = session.call(&Request::Count { name: name.clone(), heal: false }, REPLY_TIMEOUT)?;
    own.context("the fault has ended early")?;
    let request = RenewRequest { name: name.clone(), lease: HELD_LEASE };
    session.call::<IgnoredAny>(&Operation::Renew(&request), REPLY_TIMEOUT).map(drop)
}

fn was_replaced(session: &mut Client, name: &Name) -> Result<bool> {
    let evidence: FaultEvidence = session.call(&Operation::Outcome { key: name, heal: false }, REPLY_TIMEOUT)?;
    Ok(evidence.has(Cause::Replaced))
}
