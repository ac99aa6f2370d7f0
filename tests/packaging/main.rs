//! Packaging checks that need no release build. `scripts/package-test` tests the finished packages.

mod action;
mod cargo;
mod files;
mod profile;
mod scratch;
