//! Runs the tests of `drill_interrupts.sh` on a machine with Docker and an unprivileged user.

use crate::drill_image::run_with_engines;

testkit::shell_tests!(run_with_engines);
