//! Packaging checks that need no release build. `scripts/package-test` tests the finished packages.

testkit::require_isolation!();

mod cargo;
mod files;
mod profile;
mod scratch;
mod test_script;

testkit::shell_modules!(action, download, prerequisites, vagrant);
