//! Compatibility with the releases 08086de and cef9f62. `scripts/check-upgrade --record` records their fixtures.

mod legacy;
mod newer;
mod releases;
mod rust_api;
mod transcript;
