//! Applies and records the real failures of a run. The caller registers what undoes them first.

use anyhow::Result;

use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{CleanupAction, Guard};
use crate::cleanup::verb::Verb;
use crate::linux::thread::at_once;
use crate::record::{Event, Record};

/// Executes one action per node, all concurrently, so that a quorum is lost or regained at once. Continues after an error.
pub(crate) fn apply_to_nodes(
    verb: Verb,
    nodes: &[String],
    actions: &[CleanupAction],
    guard: &Guard,
    record: &Record,
    cancel: &CancelToken,
) -> Result<()> {
    let results = at_once(actions.iter().map(|action| || action.execute(Some(guard), cancel)).collect());
    let mut outcome = Ok(());
    for ((node, action), result) in nodes.iter().zip(actions).zip(results) {
        match result {
            Ok(pid) => {
                guard.done(action)?;
                record.add(Event::Node { node: node.clone(), did: verb.name().to_owned(), pid });
            }
            Err(error) => outcome = Err(error.context(format!("cannot {} {node}", verb.name()))),
        }
    }
    outcome
}
