//! Makes sure that commands end and real failures are undone, also after a signal or a crash.
//!
//! Whatever must be undone is registered with the `guard` before it is done.

pub(crate) mod abandoned;
pub(crate) mod cancel;
pub(crate) mod command;
pub(crate) mod data_loss;
pub(crate) mod guard;
pub(crate) mod job;
pub(crate) mod leftovers;
pub(crate) mod node_action;
pub(crate) mod restore;
pub(crate) mod service;
pub(crate) mod step_processes;
mod timeouts;
pub(crate) mod verb;
mod watchdog;
pub(crate) mod work;
