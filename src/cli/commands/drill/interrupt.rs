//! What signals do to a drill. The first one starts the cleanup, and the second one ends the process.
//!
//! Any step of the cleanup can hang, such as a call to a stopped Docker daemon. So the second signal relies on none of
//! them. The guards take over, as after SIGKILL.

use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::all_pending;
use crate::cleanup::leftovers;
use crate::cli::commands::run;
use crate::cli::out;
use crate::error::Exit;
use crate::linux::thread::start;

/// A cleanup that takes longer gets a note.
const USUAL_CLEANUP_TIME: Duration = Duration::from_secs(5);
/// After the second signal, the drill has this long to complete its record and exit by itself.
const EXIT_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The first terminating signal cancels the token. All attempts of a drill share it, so none can miss a signal.
pub(super) fn cancel_on_signals() -> Result<CancelToken> {
    static TOKEN: OnceLock<CancelToken> = OnceLock::new();
    if let Some(cancel) = TOKEN.get() {
        return Ok(cancel.clone());
    }

    let cancel = run::cancel_on_signals()?;
    let first = cancel.clone();
    start(move || exit_after_second_signal(&first))?;
    Ok(TOKEN.get_or_init(|| cancel).clone())
}

fn exit_after_second_signal(first: &CancelToken) {
    first.sleep(Duration::MAX);
    let second = first.second();
    if second.sleep(USUAL_CLEANUP_TIME) {
        out::note("still cleaning up; press Ctrl-C again to stop waiting");
        second.sleep(Duration::MAX);
    }

    thread::sleep(EXIT_GRACE_PERIOD);
    out::error("interrupted by a second signal; the cleanup continues in the background");
    for leftover in leftovers::describe(&all_pending()) {
        out::note(&format!("may remain: {leftover}"));
    }
    Exit::Failure.now();
}
