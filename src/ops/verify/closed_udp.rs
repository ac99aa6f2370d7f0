//! A fault that drops only what a peer sends from a port lets a datagram reach that port. If no UDP server listens there,
//! the peer's kernel replies with an ICMP error, which has no port and passes. That says nothing about the fault.

use super::FaultVerdict;
use crate::fault::symptoms::observation::{Observation, Outcome, Probe};
use crate::fault::symptoms::signature::Expect;
use crate::fault::symptoms::verdict::judge;
use crate::fault::{Direction, Fault, Kind, Proto};

/// Judges the probes again without those that found a closed UDP port.
pub(super) fn leave_out(fault: &Fault, verdict: &mut FaultVerdict) {
    if fault.kind != Kind::DeadHost || fault.direction != Direction::From {
        return;
    }
    let mut closed = Vec::new();
    for look in &mut verdict.looks {
        let report = &mut look.report;
        for refused in report.observations.extract_if(.., |seen| is_expected_refusal(fault, seen)) {
            if !closed.contains(&refused.target) {
                closed.push(refused.target);
            }
        }
        report.verdict = Some(judge(Expect::DeadHost, &report.observations));
    }
    verdict.looks.retain(|look| !look.report.observations.is_empty());

    for target in closed {
        let reason = format!("UDP was not verified: {target} has no UDP server whose replies the fault could drop");
        if fault.proto == Proto::Udp {
            verdict.not_judged.push(format!("{reason}; start the UDP server first"));
        } else {
            verdict.notes.push(format!("{reason}; ignore this for a TCP server, or start the UDP server first"));
        }
    }
}

fn is_expected_refusal(fault: &Fault, seen: &Observation) -> bool {
    let is_whole_host = fault.peers.iter().any(|peer| peer.ports.is_none() && peer.net.contains(&seen.target.ip()));
    let drops_icmp = is_whole_host && fault.proto.is_every();
    !drops_icmp
        && matches!(seen.probe, Probe::Udp | Probe::UdpRecverr)
        && seen.outcome == Outcome::errno("ECONNREFUSED")
}
