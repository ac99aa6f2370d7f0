//! Verifies the delay of a `slow` fault by timing round trips.

use std::time::Duration;

use super::FaultVerdict;
use crate::fault::symptoms::observation::{Observation, Outcome, Probe};
use crate::fault::{Direction, Fault, Percent, Proto, Shape};
use crate::ops::ProbeRequest;
use crate::probe::Request;

/// The time that a fault adds to a round trip.
pub(super) struct AddedDelay {
    shape: Shape,
    least: Duration,
    most: Duration,
}

impl AddedDelay {
    /// Fails with the reason if a single round trip may not be delayed at all.
    pub(super) fn new(shape: Shape, direction: Direction) -> Result<Self, &'static str> {
        if shape.delay <= shape.jitter || shape.reorder != Percent::ZERO {
            return Err("a probe can verify a slow link only if every packet is delayed");
        }
        let passes = if direction == Direction::Both { 2 } else { 1 };
        let least = shape.delay.saturating_sub(shape.jitter);
        let most = shape.delay + shape.jitter;
        Ok(Self { shape, least: least * passes, most: most * passes })
    }

    /// Selects the probes that the peer's kernel answers, so that they take one round trip.
    pub(super) fn request(&self, fault: &Fault, request: &ProbeRequest) -> Result<ProbeRequest, &'static str> {
        let can_ping = fault.proto.is_every() && fault.peers.iter().all(|peer| peer.ports.is_none());
        let mut only = Vec::new();
        if fault.proto != Proto::Udp {
            only.push(Probe::Connect);
        }
        if can_ping {
            only.push(Probe::Ping);
        }
        if only.is_empty() {
            return Err("a probe cannot time a round trip over UDP");
        }
        let timeout = request.timeout + self.most;
        Ok(ProbeRequest { only, timeout, expect: None, request: Some(Request::Nothing), ..request.clone() })
    }

    /// Only a lower bound can be checked, because the round-trip time without the fault is unknown.
    pub(super) fn judge(&self, verdict: &mut FaultVerdict) {
        let least_ms = self.least.as_secs_f64() * 1e3;
        let peers =
            verdict.looks.iter().flat_map(|look| look.report.observations.chunk_by(|a, b| a.target == b.target));
        for observations in peers {
            let target = observations[0].target;
            match observations.iter().filter_map(round_trip_ms).reduce(f64::min) {
                None => verdict.not_judged.push(format!("{target} did not reply, so its delay is unknown")),
                Some(ms) if ms < least_ms => verdict
                    .differs
                    .push(format!("{target} replied in {ms:.2} ms, but the fault adds at least {least_ms:.2} ms")),
                Some(ms) => verdict
                    .notes
                    .push(format!("{target} replied in {ms:.2} ms, and the fault adds at least {least_ms:.2} ms")),
            }
        }
        let others = Shape { delay: Duration::ZERO, ..self.shape };
        if others != Shape::default() {
            verdict.notes.push(format!("only the minimum delay was checked, not {others}"));
        }
    }
}

fn round_trip_ms(seen: &Observation) -> Option<f64> {
    let has_replied = matches!(seen.outcome, Outcome::Answered | Outcome::Connected)
        || seen.outcome == Outcome::errno("ECONNREFUSED");
    has_replied.then_some(seen.took_ms)
}
