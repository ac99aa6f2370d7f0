//! A session's side of a fault on several hosts.

use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, bail, ensure};
use serde_json::json;

use super::channel::Channel;
use super::faults::Faults;
use crate::error::{Missing, is_of};
use crate::inject::{self, ActiveFault, FaultContext, FaultHandle, LocalBackend, NetnsTarget};
use crate::linux::netlink::nft::Nft;
use crate::linux::netns::NetNs;
use crate::linux::remedy;
use crate::linux::timer::{self, Timer};
use crate::ops;
use crate::session::REPLY_TIMEOUT;
use crate::session::protocol::{Committed, Hello, Part, PrepareReply, Request, nanos};

/// How long a prepared part waits for its commit time.
const SCHEDULE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn hello(ns: &NetNs) -> Result<Hello> {
    let explain = |error: Error| {
        let text = "writing nftables rules needs root or CAP_NET_ADMIN";
        if is_of::<Missing>(&error) && remedy::can_sudo_help() { Missing::new(text).into() } else { error }
    };
    let faults = Nft::open(ns).and_then(|nft| inject::read(&nft)).map_err(explain)?;
    let shares = faults.into_iter().filter(ActiveFault::is_share);
    Ok(Hello {
        facts: inject::node_facts("", ns)?,
        namespace: ns.global_id()?,
        partitions: shares
            .map(|share| (share.name, share.peers.iter().map(|peer| peer.net.addr()).collect()))
            .collect(),
    })
}

/// Replies to `prepare` once the kernel has validated the part, and returns the reply to `commit`.
///
/// This needs no [`FaultSet::inspect`](ops::FaultSet::inspect): a controller starts a new session for each fault, so
/// the session has no older fault whose evidence the commit could delete.
pub(super) fn prepare_and_commit(
    part: &Part,
    target: NetnsTarget,
    channel: &mut Channel,
    faults: &mut Faults,
) -> Result<Committed> {
    let namespace = target.ns.id()?;
    let approved = ops::plan_part(target, part, &mut faults.sockets)?;
    let fault = inject::commit_when(approved, &part.gone.iter().cloned().collect(), |plans| {
        let (plan, _) = plans.first().context("internal error: the prepare request produced no plan")?;
        let prepared =
            PrepareReply { rules: plan.rules.to_string(), fault: plan.fault.clone(), notes: plan.notes.clone() };
        let prepared_at = timer::now()?;
        channel.reply(Ok(json!(prepared)))?;
        let scheduled = wait_for_commit_time(channel)?;

        // After a longer stall, the controller rolls the other hosts back.
        let deadline = scheduled.max(prepared_at) + REPLY_TIMEOUT;
        ensure!(
            timer::now()? < deadline,
            "the commit time passed more than {} s ago; the host stalled, so it did not apply the fault (check \
             its load and connection)",
            REPLY_TIMEOUT.as_secs()
        );
        Ok(())
    })?;
    let at_ns = nanos(timer::now()?.saturating_sub(fault.last_commit.map_or(Duration::ZERO, |time| time.elapsed())));
    let notes = fault.notes();
    // The controller asks for the evidence by this key, which still works if the target has left the namespace.
    let key = fault.name().map(ToString::to_string);
    let handle = FaultHandle::new(Box::new(LocalBackend::steady(fault)), FaultContext::default());
    let result = handle.injected().parts.first().and_then(|part| part.commit.clone()).unwrap_or_default();
    faults.keep(Some(namespace), handle, key, !part.allows_no_hits)?;
    Ok(Committed { at_ns, result, notes })
}

/// Returns the scheduled commit time, by the monotonic clock.
fn wait_for_commit_time(channel: &mut Channel) -> Result<Duration> {
    // Dropping `_stop` would stop the timer.
    let (timer, _stop) = Timer::new()?;
    loop {
        let request = channel
            .receive(Some(Instant::now() + SCHEDULE_TIMEOUT))
            .context("the controller sent no commit time")??;
        match serde_json::from_value(request.into()) {
            Ok(Request::Clock) => channel.reply(Ok(json!(nanos(timer::now()?))))?,
            Ok(Request::Commit { at_ns }) => {
                let scheduled = Duration::from_nanos(at_ns);
                timer.wait_until(scheduled)?;
                return Ok(scheduled);
            }
            _ => bail!("expected a commit time, got another request"),
        };
    }
}
