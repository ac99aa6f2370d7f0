//! Logs in to the hosts of a fault, and measures their clocks.

use std::time::Duration;

use anyhow::Result;
use derive_more::Display;

use crate::cluster::{LOGIN_TIMEOUT, Node};
use crate::error::{Exit, Missing, NameTaken, Usage, is_of, needs_sudo};
use crate::fault::joined;
use crate::linux::thread::at_once;
use crate::linux::timer;
use crate::session::protocol::{Hello, Request, nanos};
use crate::session::{Client, REPLY_TIMEOUT};

const CLOCK_SAMPLES: usize = 5;

pub(super) struct Host {
    pub(super) node: Node,
    pub(super) session: Client,
    pub(super) hello: Hello,
    pub(super) clock: Clock,
}

/// A remote monotonic clock. The offset is accurate to half of the round trip.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    pub(super) ahead_ns: i128,
    pub(super) round_trip: Duration,
}

impl Host {
    pub(super) fn connect_all(nodes: &[Node]) -> Result<Vec<Self>> {
        on_all(nodes.iter().map(|node| (node.name.clone(), || Self::connect(node))))
    }

    fn connect(node: &Node) -> Result<Self> {
        let (mut session, hello) = node.open_session(LOGIN_TIMEOUT)?;
        let mut clock = Clock { ahead_ns: 0, round_trip: Duration::MAX };
        for _ in 0..CLOCK_SAMPLES {
            let sent = timer::now()?;
            let remote: u64 = session.call(&Request::Clock, REPLY_TIMEOUT)?;
            let round_trip = timer::now()?.saturating_sub(sent);
            if round_trip < clock.round_trip {
                clock = Clock { ahead_ns: i128::from(remote) - i128::from(nanos(sent + round_trip / 2)), round_trip };
            }
        }
        log::debug!("{}: round trip {:.1} ms", node.name, clock.round_trip.as_secs_f64() * 1e3);
        Ok(Self { node: node.clone(), session, hello, clock })
    }
}

/// Some nodes cannot take part in a fault, so nothing was changed anywhere.
#[derive(Debug, Display)]
#[display("{summary}")]
pub(crate) struct NodeFailures {
    summary: String,
    /// One line per node.
    pub(crate) lines: Vec<String>,
    pub(crate) exit: Exit,
    /// Whether sudo is the remedy for one of the nodes.
    pub(crate) needs_sudo: bool,
}

impl std::error::Error for NodeFailures {}

/// Runs a task per node name concurrently. Fails with [`NodeFailures`] unless all succeed.
pub(super) fn on_all<T: Send>(
    tasks: impl Iterator<Item = (String, impl FnOnce() -> Result<T> + Send)>,
) -> Result<Vec<T>> {
    let (names, tasks): (Vec<_>, Vec<_>) = tasks.unzip();
    let mut values = Vec::new();
    let mut failed = Vec::new();
    for (name, result) in names.iter().zip(at_once(tasks)) {
        match result {
            Ok(value) => values.push(value),
            Err(error) => failed.push((name.as_str(), error)),
        }
    }
    if failed.is_empty() {
        return Ok(values);
    }
    if failed.iter().all(|(_, error)| is_of::<NameTaken>(error)) {
        return Err(failed.remove(0).1);
    }
    let list = joined(failed.iter().map(|(name, _)| *name), ", ");
    let summary = format!("{} of {} nodes failed ({list}); nothing was changed", failed.len(), names.len());
    let lines = failed.iter().map(|(name, error)| format!("{name}: {error:#}")).collect();
    let exit = if failed.iter().any(|(_, error)| is_of::<Missing>(error)) {
        Exit::Missing
    } else if failed.iter().all(|(_, error)| is_of::<Usage>(error)) {
        Exit::Usage
    } else {
        Exit::Failure
    };
    let needs_sudo = failed.iter().any(|(_, error)| needs_sudo(error));
    Err(NodeFailures { summary, lines, exit, needs_sudo }.into())
}
