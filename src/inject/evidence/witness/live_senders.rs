//! A fault can reset a busy connection in the milliseconds between its commit and the listing of the sockets. Only an
//! earlier listing tells that connection from one that was gone before the fault.

use super::sockets::{Phase, SocketTable};
use crate::fault::{HitCheck, Kind};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;

/// Fills [`FaultPlan::live_senders`]. Call this just before the commit.
pub(in crate::inject) fn record_live_senders(plan: &mut FaultPlan) {
    let resets = matches!(plan.fault.kind, Kind::DeadProcess(_) | Kind::Rebooted | Kind::Unreachable(_));
    if !resets || !plan.has_rules() || plan.fault.hit_check == HitCheck::Off {
        return;
    }

    // The search for witnesses reports sockets that cannot be listed.
    let Ok(table) = SocketTable::read(&Surroundings::of(plan)) else { return };
    for (flow, socket) in table.sockets {
        if socket.phase == Phase::Open && socket.inode != 0 && !socket.is_retransmitting {
            plan.live_senders.insert((flow.source, flow.destination));
        }
    }
}
