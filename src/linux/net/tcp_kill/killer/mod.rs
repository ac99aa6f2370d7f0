//! The state machine that ends one connection. It does no I/O.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::forge::{Forger, NextSegment, Packet};
use super::segment::Segment;
use super::{CloseResult, Ending, How};

/// The time to wait for the reply to a probe. It doubles with each retry, up to 16 times this.
const PROBE_TIMEOUT: Duration = Duration::from_millis(20);
/// Number of probes to the peer before falling back to the client.
const MAX_PEER_PROBES: u32 = 2;
/// Minimum wait for a rejection. A client rejects at once, but may delay the ACK of a valid FIN.
const REJECTION_TIMEOUT: Duration = Duration::from_millis(10);
/// Linux delays an ACK by up to 200 ms (`TCP_DELACK_MAX`).
const DELAYED_ACK_TIMEOUT: Duration = Duration::from_millis(250);
/// A client that ignores this many FINs has already received one.
const MAX_FINS: u32 = 3;

pub(super) struct ConnectionKiller {
    ending: Ending,
    forger: Forger,
    state: Phase,
    /// When [`on_timer`](Self::on_timer) is to be called.
    due: Instant,
    /// When the peer was last probed.
    probed_at: Instant,
}

/// The usual path is `ProbingPeer`, `Closing`, `Closed`, `Done`. `ProbingClient` is the fallback for a silent peer.
#[derive(Clone, Copy)]
enum Phase {
    /// Waiting for the peer to reveal its sequence numbers.
    ProbingPeer {
        probes: u32,
    },
    /// The client was sent its FIN or RST. `client_expects` is set if the client has asked for another sequence number,
    /// because it is missing some of the peer's data.
    Closing {
        sent: NextSegment,
        client_expects: Option<u32>,
    },
    /// The client has confirmed the close. Resetting the peer can wait until other clients have been served.
    Closed {
        sent: NextSegment,
    },
    /// Probing the client for its numbers, and after each FIN or RST again to see whether it took effect.
    ProbingClient(ClientProbes),
    Done(CloseResult),
}

#[derive(Clone, Copy, Default)]
struct ClientProbes {
    /// Probes since the last FIN or RST.
    probes: u32,
    /// The sequence number of the last FIN or RST.
    close_seq: Option<u32>,
    /// The number of FINs or RSTs sent.
    closes: u32,
}

impl ConnectionKiller {
    /// `window` is the peer's window field, if it is known.
    pub(super) fn new(ending: Ending, window: Option<u16>, now: Instant) -> Self {
        let forger = Forger::new(&ending, window);
        let state = Phase::ProbingPeer { probes: 0 };
        Self { ending, forger, state, due: now, probed_at: now }
    }

    pub(super) fn ending(&self) -> &Ending {
        &self.ending
    }

    /// When to call [`on_timer`](Self::on_timer). `None` once the outcome is known.
    pub(super) fn due(&self) -> Option<Instant> {
        if let Phase::Done(_) = self.state { None } else { Some(self.due) }
    }

    pub(super) fn outcome(&self) -> CloseResult {
        if let Phase::Done(outcome) = self.state { outcome } else { CloseResult::NoAnswer }
    }

    /// Returns the packets to send.
    pub(super) fn on_timer(&mut self, now: Instant) -> Result<Vec<Packet>> {
        match self.state {
            Phase::ProbingPeer { probes } if probes < MAX_PEER_PROBES => {
                self.state = Phase::ProbingPeer { probes: probes + 1 };
                self.probed_at = now;
                self.due = now + probe_timeout(probes);
                self.forger.probe_peer(probes > 0)
            }
            Phase::ProbingPeer { .. } => self.fall_back_to_client(now),
            Phase::Closing { mut sent, client_expects: Some(seq) } => {
                sent.seq = seq;
                self.close(sent, now)
            }
            // A client replies at once to a FIN or RST with the wrong number (RFC 5961, 3.2), so silence is success.
            Phase::Closing { sent, client_expects: None } | Phase::Closed { sent } => self.reset_peer(sent),
            Phase::ProbingClient(progress) => self.probe_client(progress, now),
            Phase::Done(_) => Ok(Vec::new()),
        }
    }

    /// Handles a captured segment of either end. Returns the packets to send.
    pub(super) fn on_segment(&mut self, segment: &Segment, now: Instant) -> Result<Vec<Packet>> {
        if self.forger.is_from_peer(segment) {
            self.on_peer_segment(segment, now)
        } else if segment.is_reset || (segment.is_plain_ack && !self.forger.is_probe(segment)) {
            self.on_client_segment(segment, now)
        } else {
            Ok(Vec::new())
        }
    }

    /// Settles the outcome when time is up. Returns the packets to send.
    pub(super) fn give_up(&mut self) -> Result<Vec<Packet>> {
        // Silence after a RST is success: the client's firewall may drop segments that belong to no connection.
        let is_reset = self.ending.how == How::Reset;
        match self.state {
            Phase::Closed { sent } => self.reset_peer(sent),
            Phase::Closing { sent, client_expects: None } if is_reset => self.reset_peer(sent),
            Phase::ProbingClient(progress) if is_reset && progress.closes > 0 => {
                Ok(self.finish(CloseResult::EndedByChallenge))
            }
            _ => Ok(self.finish(self.outcome())),
        }
    }

    fn on_peer_segment(&mut self, segment: &Segment, now: Instant) -> Result<Vec<Packet>> {
        match self.state {
            // The peer has no such connection, or a firewall replies in its name.
            Phase::ProbingPeer { probes: 1.. } if segment.is_reset => self.fall_back_to_client(now),
            // A segment with data may be a retransmission, so only a bare ACK has the next sequence number.
            Phase::ProbingPeer { probes: 1.. } if segment.is_plain_ack && segment.is_empty => {
                let next = NextSegment::after(segment);
                if self.ending.how == How::Forget { self.reset_peer(next) } else { self.close(next, now) }
            }
            _ => Ok(Vec::new()),
        }
    }

    fn on_client_segment(&mut self, segment: &Segment, now: Instant) -> Result<Vec<Packet>> {
        match self.state {
            Phase::ProbingPeer { .. } if segment.is_reset => self.state = Phase::Done(CloseResult::AlreadyGone),
            Phase::Closing { sent, .. } if self.confirms_close(segment, sent.seq) => {
                self.state = Phase::Closed { sent };
                self.due = now;
                // A dead process's kernel refuses data at once, but the peer's socket is still there and ignores it.
                if self.ending.is_outgoing && segment.is_plain_ack && !segment.is_empty {
                    let mut refusal = sent;
                    refusal.seq = segment.ack;
                    return Ok(vec![self.forger.close_client(refusal, How::Reset)?]);
                }
            }
            // The segment may have crossed the FIN or RST, so a confirmation can still follow.
            Phase::Closing { sent, .. } if segment.ack != sent.seq => {
                self.state = Phase::Closing { sent, client_expects: Some(segment.ack) };
                self.due = self.due.min(now + PROBE_TIMEOUT);
            }
            Phase::ProbingClient(progress) => return self.on_client_reply(progress, segment, now),
            _ => {}
        }
        Ok(Vec::new())
    }

    fn on_client_reply(&mut self, progress: ClientProbes, reply: &Segment, now: Instant) -> Result<Vec<Packet>> {
        match progress.close_seq {
            None if reply.is_reset => Ok(self.finish(CloseResult::AlreadyGone)),
            Some(seq) if self.confirms_close(reply, seq) => Ok(self.finish(CloseResult::EndedByChallenge)),
            // Probably a copy of the previous reply: a packet is captured on every interface that it crosses.
            Some(seq) if reply.ack == seq && progress.probes < 2 => Ok(Vec::new()),
            Some(seq) if reply.ack == seq && progress.closes >= MAX_FINS && self.ending.how == How::Fin => {
                Ok(self.finish(CloseResult::AlreadyGone))
            }
            _ => {
                let next = self.forger.expected_by_client(reply);
                let mut packets = vec![self.forger.close_client(next, self.ending.how)?];
                let progress = ClientProbes { probes: 0, close_seq: Some(next.seq), closes: progress.closes + 1 };
                packets.extend(self.probe_client(progress, now)?);
                Ok(packets)
            }
        }
    }

    /// Whether a segment of the client shows that the FIN or RST with this sequence number took effect.
    fn confirms_close(&self, segment: &Segment, close_seq: u32) -> bool {
        segment.is_reset || (self.ending.how == How::Fin && segment.ack == close_seq.wrapping_add(1))
    }

    fn close(&mut self, next: NextSegment, now: Instant) -> Result<Vec<Packet>> {
        let round_trip = now.saturating_duration_since(self.probed_at);
        self.state = Phase::Closing { sent: next, client_expects: None };
        // Once the peer's end is reset, its kernel would answer the ACK of the FIN with an RST.
        let awaits_ack = self.ending.is_outgoing && self.ending.how == How::Fin;
        let timeout = if awaits_ack { DELAYED_ACK_TIMEOUT } else { REJECTION_TIMEOUT };
        self.due = now + timeout.max(3 * round_trip);
        Ok(vec![self.forger.close_client(next, self.ending.how)?])
    }

    fn reset_peer(&mut self, next: NextSegment) -> Result<Vec<Packet>> {
        self.state = Phase::Done(CloseResult::Ended);
        Ok(vec![self.forger.reset_peer(next)?])
    }

    fn fall_back_to_client(&mut self, now: Instant) -> Result<Vec<Packet>> {
        match self.ending.how {
            // The client of a rebooted peer must not receive anything.
            How::Forget => Ok(self.finish(CloseResult::NoAnswer)),
            How::Fin | How::Reset => self.probe_client(ClientProbes::default(), now),
        }
    }

    fn probe_client(&mut self, progress: ClientProbes, now: Instant) -> Result<Vec<Packet>> {
        self.state = Phase::ProbingClient(ClientProbes { probes: progress.probes + 1, ..progress });
        self.due = now + probe_timeout(progress.probes);
        self.forger.probe_client(progress.probes > 0)
    }

    /// Records the outcome. There is nothing more to send.
    fn finish(&mut self, outcome: CloseResult) -> Vec<Packet> {
        self.state = Phase::Done(outcome);
        Vec::new()
    }
}

fn probe_timeout(earlier_probes: u32) -> Duration {
    PROBE_TIMEOUT * (1 << earlier_probes.min(4))
}

#[cfg(test)]
mod tests;
