//! `playdead probe`.

mod active_faults;
mod real_failures;
