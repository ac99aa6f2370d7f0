//! Advice for a client that does not seem to work without a fault.

use std::time::Duration;

use crate::drill::options::Judge;
use crate::drill::service::Log;

/// For a client that may be a service, because it listens on a port.
pub(super) fn for_listening_client(log: &Log) -> Option<String> {
    if !is_judged_by_lines(log) {
        return None;
    }
    let port = log.sockets.listening_port?;
    Some(format!(
        "the client listens on port {port}; if it is a service, test it with --request http://localhost:{port}/"
    ))
}

/// For a client whose lines so far all count as errors, as those of most logging libraries do.
pub(super) fn for_errors_only(log: &Log) -> Option<String> {
    if !is_judged_by_lines(log) || log.trace.successes().next().is_some() {
        return None;
    }
    let line = log.trace.since(Duration::ZERO).last()?.error()?;
    Some(format!("the client's lines so far all count as errors; if this one is a success, match it with --ok: {line}"))
}

fn is_judged_by_lines(log: &Log) -> bool {
    matches!(log.judge, None | Some(Judge::Lines))
}
