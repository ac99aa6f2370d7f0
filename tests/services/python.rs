//! The tests of clients/python that need Docker, Testcontainers, pytest-xdist or Redis.

use std::process::Command;

use testkit::manual::code_block;
use testkit::shell::Script;

use crate::rig::clients::{docker_with_cluster_and_pod, run_tests};

testkit::shell_tests!();

#[test]
fn the_python_package_works_with_containers_and_xdist() {
    let machine = docker_with_cluster_and_pod();
    let directory = machine.directory().display();
    // pytest runs as root, and writes its cache beside the tests.
    let mut copy = Command::new("cp");
    copy.current_dir(env!("CARGO_MANIFEST_DIR")).args(["-a", "clients/python", "target/tools/python-libraries"]);
    assert!(copy.arg(machine.directory()).status().unwrap().success(), "run scripts/provision services");

    let mut pytest = machine.command("/usr/bin/python3");
    pytest.args([
        "-m",
        "pytest",
        &format!("--basetemp={directory}/tmp"),
        &format!("{directory}/python/tests/services"),
    ]);
    pytest.env("PYTHONPATH", format!("{directory}/python:{directory}/python-libraries"));
    pytest.env("PYTEST_PLUGINS", "playdead.pytest_plugin").env("PYTHONDONTWRITEBYTECODE", "1");
    // Ryuk's image would come from a registry.
    run_tests(pytest.env("TESTCONTAINERS_RYUK_DISABLED", "true"));
}

#[test]
fn the_parallel_example_in_the_readme_passes() {
    let page = include_str!("../../clients/python/README.md");
    let tests = code_block(page, "range(8)");
    let server = code_block(page, "pytest -n4").lines().find(|line| line.contains("http.server")).unwrap();
    Script::new("tests/services/python.sh", "run_parallel_example").args(&[tests, server]).run();
}
