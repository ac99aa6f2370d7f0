//! Compatibility with the releases 08086de, cef9f62 and 27cbf08 (0.2.0).
//!
//! `scripts/check-upgrade --record` records their fixtures.

mod legacy;
mod newer;
mod releases;
mod rust_api;
mod rust_api_0_2;
mod transcript;
