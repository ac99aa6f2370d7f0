//! The tests of clients/python that need Docker, Testcontainers or pytest-xdist.

use std::process::Command;

use crate::rig::clients::{docker_with_cluster_and_pod, run_tests};

#[test]
fn the_python_package_works_with_containers_and_xdist() {
    let machine = docker_with_cluster_and_pod();
    let directory = machine.directory().display();
    // The machine hides /home, where the repository may be.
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
