//! The test harness itself.

mod isolation;
mod shell;
