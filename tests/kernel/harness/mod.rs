//! The test harness itself.

mod filters;
mod isolation;
mod shell;
