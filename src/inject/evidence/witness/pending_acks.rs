//! A receiver delays its ACK. If a fault drops that ACK, the sender repeats its old data, which looks like new data.

use std::time::Duration;

use super::recording::Flow;
use super::sockets::{Socket, SocketTable};
use crate::fault::{Fault, HitCheck};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;

/// Linux delays an ACK by 40 ms on a fast link, plus a tick of its clock.
const ACK_DELAY_MS: u32 = 50;

/// Waits until the ACKs that are pending on the faults' connections have been sent. Only if hits are required.
pub(in crate::inject) fn wait_for_pending_acks<'a>(plans: impl Iterator<Item = &'a FaultPlan>) {
    let mut longest = 0;
    for plan in plans.filter(|plan| plan.has_rules() && plan.fault.hit_check == HitCheck::Required) {
        // The search for witnesses reports sockets that cannot be listed.
        let Ok(table) = SocketTable::read(&Surroundings::of(plan)) else { continue };
        longest = longest.max(pending_ms(&plan.fault, &table));
        if longest == ACK_DELAY_MS {
            break;
        }
    }
    std::thread::sleep(Duration::from_millis(longest.into()));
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
