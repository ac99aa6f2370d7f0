//! Runs the tests of `drill_script.sh` on a machine with Docker, Podman and an unprivileged user.

use crate::drill_image::run_with_engines;

testkit::shell_tests!(run_with_engines);
