//! `scripts/isolate`, on which the result of every other test depends.

use std::process::{Command, Output};

fn isolate(script: &str) -> Output {
    Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/isolate")).args(["sh", "-c", script]).output().unwrap()
}

#[test]
fn the_exit_code_of_the_command_is_passed_on() {
    for code in [0, 7] {
        let output = isolate(&format!("exit {code}"));
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

#[test]
fn each_kind_of_leak_fails_and_is_named() {
    for (script, named) in [
        ("ip netns add leaked", "/run/netns/leaked"),
        ("mkdir /etc/netns/leaked", "/etc/netns/leaked"),
        ("mkdir /var/lib/playdead/leaked", "/var/lib/playdead/leaked"),
        ("touch $TMPDIR/leaked", "/tmp/leaked"),
        ("nft add table inet leaked", "table inet leaked"),
        ("sleep 3600 &", "sleep 3600"),
    ] {
        let output = isolate(script);
        assert_eq!(output.status.code(), Some(1), "{script}: {output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(named), "{script}: {output:?}");
    }
}

#[test]
fn a_privileged_test_refuses_to_start_without_it() {
    let mut tests = Command::new(std::env::current_exe().unwrap());
    let output = tests.arg("the_exit_code_of_the_command").env_remove("ISOLATE_CGROUPS").output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(output.stdout.is_empty(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("run them with scripts/test"), "{output:?}");
}
