//! The Rust and Python libraries, and their agreement with the other entry points.

mod entry_points;
mod library;
mod python;
mod strict;
