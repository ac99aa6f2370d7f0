//! Runs the queries to `docker` and `podman`, here or in another process. A root session leaves them to its
//! unprivileged caller.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::{Command, Output};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use crate::linux::process::tool::{Tool, ToolError};
use crate::linux::thread::lock;

/// `docker inspect` can take many seconds on a saturated machine.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(45);
/// For this long after a timeout, queries to the same program fail at once. Otherwise an operation on several
/// containers would wait for each of them in turn.
const RETRY_DELAY: Duration = Duration::from_secs(5);

type Proxy = Box<dyn Fn(&Command) -> Result<Output, ToolError> + Send + Sync>;

static PROXY: OnceLock<Proxy> = OnceLock::new();
/// When each program last timed out.
static TIMEOUTS: Mutex<BTreeMap<OsString, Instant>> = Mutex::new(BTreeMap::new());

/// From now on, this process starts no container engine. Only the first call has an effect.
pub(crate) fn set(proxy: impl Fn(&Command) -> Result<Output, ToolError> + Send + Sync + 'static) {
    let _ = PROXY.set(Box::new(proxy));
}

pub(super) fn is_set() -> bool {
    PROXY.get().is_some()
}

/// Runs a query, through the proxy if there is one.
pub(crate) fn query(engine: &mut Command) -> Result<Output, ToolError> {
    if let Some(proxy) = PROXY.get() {
        return proxy(engine);
    }

    let program = engine.get_program().to_owned();
    if lock(&TIMEOUTS).get(&program).is_some_and(|at| at.elapsed() < RETRY_DELAY) {
        return Err(ToolError::timed_out(engine, QUERY_TIMEOUT));
    }

    let result = Tool::new(engine, QUERY_TIMEOUT).run();
    if let Err(ToolError::TimedOut(_)) = result {
        lock(&TIMEOUTS).insert(program, Instant::now());
    }
    result
}

/// The next query runs even if its engine has just timed out.
pub(super) fn forget_timeouts() {
    lock(&TIMEOUTS).clear();
}
