//! Advice for the user on a round.

use super::measured::Measured;
use super::stalls::Stall;
use super::{Doubt, Evidence, MARGIN};
use crate::drill::spec::DrillKind;

impl Evidence<'_> {
    /// `stall` is an operation or a connection that has stalled for too long.
    pub(super) fn hint(&self, measured: &Measured, stall: Option<&Stall>) -> Option<&'static str> {
        let (kind, hangs) = (self.fault.kind, measured.hangs());
        let is_late = self.late_notice(measured, None).is_some();
        let recovers_late = self.late_recovery(measured, None).is_some();
        let drops_packets = kind == DrillKind::DeadHost || kind.loses_connections();
        Some(match kind {
            _ if measured.works_without_error() && is_late && self.pace.period + MARGIN >= measured.silence => {
                "the client's operations are too far apart for this limit"
            }
            DrillKind::HungProcess if hangs => "set a request timeout; TCP settings cannot detect a hung process",
            DrillKind::PowerCycle if hangs && measured.first_error.is_none() && measured.recovery.is_none() => {
                "enable TCP keepalive or heartbeats; a client that waits for data never learns of a reboot"
            }
            _ if hangs && drops_packets => {
                "set a request timeout, or TCP_USER_TIMEOUT, keepalive and a connect timeout"
            }
            DrillKind::DeadProcess if hangs => "the client may be ignoring the closed connection",
            _ if stall.is_some_and(|stall| stall.is_of_connection_opened_after(self.fault.injected)) => {
                "set a connect timeout that also covers the handshake"
            }
            _ if stall.is_some() && !hangs && !is_late && measured.recovery.is_some() => {
                "set a timeout on every operation, including pooled ones, and close the connection when it expires"
            }
            _ if recovers_late && drops_packets => {
                "close a connection after a timeout instead of reusing it, or enable pings (HTTP/2, gRPC)"
            }
            _ if recovers_late => "reconnect after an error, and limit the backoff between attempts",
            _ if is_late => "shorten the client's timeouts, including its retries",
            DrillKind::HungProcess | DrillKind::DeadHost if self.has_tested_only_connecting() => {
                "the fault interrupted no open connection, so a connect timeout may be enough to pass; use a slower \
                 operation, such as a query that sleeps"
            }
            _ => return None,
        })
    }

    pub(super) fn untested_hint(&self, doubt: Option<Doubt>) -> Option<&'static str> {
        let fault = self.fault;
        fault.evidence.early_ends.is_empty().then_some(match (doubt, fault.kind) {
            _ if fault.missed_error.is_some() => "match errors with --error, or this line with --ok if it is a success",
            (Some(Doubt::NoSource), _) => "if the client prints errors or its status on stdout, use --ok and --error",
            (Some(Doubt::NoEvidence), _) => "run `playdead doctor` to check this host's support for scopes",
            (Some(Doubt::PeerUnused), _) => {
                "name the server that the client uses, or increase --settle if it uses this one rarely"
            }
            (_, DrillKind::Forgotten) => "if the client connects for each operation, leave forgotten out of --kinds",
            _ if fault.evidence.contacted.is_some() => "check the peer's address and port",
            _ => "check the peer's address and port, and that the client's traffic passes the target (see --inside)",
        })
    }
}
