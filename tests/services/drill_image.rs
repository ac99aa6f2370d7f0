//! Runs the tests of `drill_image.sh` on a machine with Docker, Podman and an unprivileged user.

use testkit::shell::Script;

use crate::rig::engines::Machine;

testkit::shell_tests!(run_with_engines);

pub(crate) fn run_with_engines(script: &Script) {
    Machine::with(&["user", "docker"]).run_script(script);
}
