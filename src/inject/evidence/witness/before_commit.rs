//! What must happen before the commit, so that the data under the fault can be told from leftovers.
//!
//! A receiver delays its ACK. If a fault drops that ACK, the sender repeats its old data, which looks like new data.
//! And a fault can reset a busy connection before the sockets are listed at its start.

use std::collections::HashSet;
use std::time::Duration;

use super::recording::Flow;
use super::sockets::{Phase, Socket, SocketTable};
use crate::fault::{Fault, HitCheck, Kind};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;
use crate::linux::netlink::sockets::Ends;

/// Linux delays an ACK by 40 ms on a fast link, plus a tick of its clock.
const ACK_DELAY_MS: u32 = 50;

/// Sets [`FaultPlan::live_senders`]. If hits are required, it then waits until the pending ACKs have been sent.
pub(in crate::inject) fn prepare_for_witnesses<'a>(plans: impl Iterator<Item = &'a mut FaultPlan>) {
    let mut longest = 0;
    for plan in plans.filter(|plan| plan.has_rules() && plan.fault.hit_check != HitCheck::Off) {
        let resets = matches!(plan.fault.kind, Kind::DeadProcess(_) | Kind::Rebooted | Kind::Unreachable(_));
        let may_wait_longer = plan.fault.hit_check == HitCheck::Required && longest < ACK_DELAY_MS;
        if !resets && !may_wait_longer {
            continue;
        }

        // The search for witnesses reports sockets that cannot be listed.
        let Ok(table) = SocketTable::read(&Surroundings::of(plan)) else { continue };
        if resets {
            plan.live_senders = live_senders(&table);
        }
        if may_wait_longer {
            longest = longest.max(pending_ms(&plan.fault, &table));
        }
    }
    std::thread::sleep(Duration::from_millis(longest.into()));
}

fn live_senders(table: &SocketTable) -> HashSet<Ends> {
    let mut senders = HashSet::new();
    for (flow, socket) in &table.sockets {
        if socket.phase == Phase::Open && socket.inode != 0 && !socket.is_retransmitting {
            senders.insert((flow.source, flow.destination));
        }
    }
    senders
}

fn pending_ms(fault: &Fault, table: &SocketTable) -> u32 {
    let is_affected = |flow: Flow| {
        let is_own = fault.is_health_check(flow.source) || fault.is_health_check(flow.destination);
        fault.is_about(flow.source, flow.destination) && !is_own
    };

    let mut longest = 0;
    for (&flow, &socket) in table.sockets.iter().filter(|(flow, _)| is_affected(**flow)) {
        if socket.is_unacknowledged && socket.inode != 0 {
            return ACK_DELAY_MS;
        }
        // The sender's socket would show exactly whether an ACK is missing.
        if table.get(flow.reversed()).is_none() {
            longest = longest.max(ms_until_ack(socket));
        }
    }
    longest
}

pub(super) fn may_owe_ack(receiver: Socket) -> bool {
    ms_until_ack(receiver) > 0
}

fn ms_until_ack(receiver: Socket) -> u32 {
    match receiver.progress {
        Some(progress) if progress.received > 0 => ACK_DELAY_MS.saturating_sub(progress.ms_since_received),
        _ => 0,
    }
}
