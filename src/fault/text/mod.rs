//! Helpers that parse and format values.

pub(super) mod list;
pub(super) mod place;
