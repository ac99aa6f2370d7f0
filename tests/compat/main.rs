//! Compatibility with the releases 08086de, cef9f62, 27cbf08 (0.2.0), 2cadd90 (0.3.0), f8d0fa19 (0.4.0), 8a23b548
//! (0.5.0) and a590abc7 (0.6.0).
//!
//! Their fixtures were recorded with the old builds. Never edit a transcript by hand. A
//! fixture that pins nothing new is a link to an older release's.
//!
//! The fixtures also pin what releases share on one host: hit and leftover sets, priority tags, a scope's cgroup name
//! and flock, and the cgroups of moved servers. Most replays of the newest release are quick, and older ones are slow.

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
