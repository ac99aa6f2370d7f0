//! Runs the tests of rootless.sh in a user namespace.

testkit::shell_tests!(testkit::shell::Script::run_rootless);
