//! Runs the tests of `drill_compose.sh` on a machine with Docker and an unprivileged user.

use testkit::shell::Script;

use crate::rig::engines::Machine;

testkit::shell_tests!(run_with_docker);

fn run_with_docker(script: &Script) {
    Machine::with(&["user", "docker"]).run_script(script);
}
