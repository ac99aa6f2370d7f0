//! Compatibility with the releases 08086de, cef9f62, 27cbf08 (0.2.0), 2cadd90 (0.3.0), f8d0fa19 (0.4.0), 8a23b548
//! (0.5.0) and a590abc7 (0.6.0).
//!
//! `scripts/check-upgrade --record` records their fixtures.

testkit::require_isolation!();

mod legacy;
mod releases;
mod rust_api;
mod rust_api_0_2;
mod rust_api_0_3;
mod rust_api_0_4;
mod rust_api_0_6;
mod transcript;

testkit::shell_modules!(newer);
