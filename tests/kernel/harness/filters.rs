//! A test binary exits with 0 if its filter matches nothing, so a renamed test would silently leave the VM runs.

use std::env;
use std::process::Command;

use testkit::cli::stdout_of;

const SCRIPTS: [(&str, &str); 2] = [
    ("scripts/test-vm", include_str!("../../../scripts/test-vm")),
    ("scripts/vagrant-test", include_str!("../../../scripts/vagrant-test")),
];

fn filters_in(script: &str) -> Vec<&str> {
    let words = script.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
    words.filter(|word| word.contains("::")).collect()
}

#[test]
fn every_filter_of_the_vm_scripts_matches_a_test() {
    let tests = stdout_of(&Command::new(env::current_exe().unwrap()).arg("--list").output().unwrap());
    for (path, script) in SCRIPTS {
        let filters = filters_in(script);
        assert!(!filters.is_empty(), "{path} has no filter");
        for filter in filters {
            assert!(tests.contains(filter), "{path}: no kernel test matches {filter}");
        }
    }
}
