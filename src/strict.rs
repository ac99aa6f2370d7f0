//! The strict switch: success needs evidence.
//!
//! It belongs to the process, so that no entry point can forget to pass it on. It has no judge of its own, and only
//! selects checks, as `--require-hits` does. sudo and ssh drop the variable, so a session is told by a request.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::Usage;

pub(crate) const VARIABLE: &str = "PLAYDEAD_STRICT";

static IS_ON: AtomicBool = AtomicBool::new(false);

pub(crate) fn is_on() -> bool {
    IS_ON.load(Ordering::Relaxed)
}

pub(crate) fn set(is_on: bool) {
    IS_ON.store(is_on, Ordering::Relaxed);
}

/// For the library, which has no flag.
pub(crate) fn follow_variable() -> Result<(), Usage> {
    read_variable().map(set)
}

/// Whether the environment asks for strictness. A mistyped value must not pass for "off".
pub(crate) fn read_variable() -> Result<bool, Usage> {
    let value = std::env::var_os(VARIABLE).unwrap_or_default();
    let value = value.to_string_lossy();
    match value.to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(true),
        "" | "0" | "false" | "no" | "off" => Ok(false),
        _ => Err(Usage(format!("invalid {VARIABLE} {value:?}; use 1 or 0"))),
    }
}
