//! The commands in the manual.

mod migrating;
