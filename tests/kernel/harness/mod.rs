//! The test harness itself.

mod isolation;
