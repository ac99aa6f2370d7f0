//! Packaging checks that need no release build. `scripts/package-test` tests the finished packages.

mod cargo;
mod files;
mod profile;
mod scratch;

testkit::shell_modules!(action, download, vagrant);
