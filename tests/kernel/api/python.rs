//! The tests of clients/python, with the program that was built.

use std::path::Path;
use std::process::Command;

use testkit::cli::program;

const BASIC_TESTS: &str = "tests/test_faults.py";

#[test]
fn the_python_package_injects_and_heals_faults() {
    run_pytest(&[BASIC_TESTS]);
}

#[testkit::slow_test]
fn the_python_package_passes_its_other_tests() {
    run_pytest(&["--ignore", BASIC_TESTS, "--ignore", "tests/services"]);
}

fn run_pytest(arguments: &[&str]) {
    let package = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/python");
    let programs = Path::new(program()).parent().unwrap().display();
    let files = std::env::temp_dir().join(format!("playdead-python-{}", std::process::id()));
    std::fs::create_dir(&files).unwrap();
    // Debian's python3-pytest belongs to this Python; another one may come first in PATH.
    let mut pytest = Command::new("/usr/bin/python3");
    pytest.args(["-m", "pytest", "-p", "no:cacheprovider", "--basetemp"]).arg(&files).current_dir(package);
    pytest.args(arguments);
    pytest.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
    pytest.env("PYTHONPATH", package).env("PYTHONDONTWRITEBYTECODE", "1");
    // An installed package registers its plugin by itself.
    pytest.env("PYTEST_PLUGINS", "playdead.pytest_plugin");
    let output = pytest.output().unwrap();
    std::fs::remove_dir_all(files).unwrap();
    let (text, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{text}{errors}");
}
