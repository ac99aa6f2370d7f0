//! A host loses its session during a scheduled commit. Each failure is triggered by a protocol message.

use std::path::Path;

use testkit::cli::{line_with, program};

use crate::rig::hosts::{Hosts, stderr_of};

const PARTITION: &str = "partition a b,c --for 5m";

// Scripts that stand in for `playdead session` on host b. sshd gives each login its own process group.
const HEALTHY: &str = "session";
const KILLED_WHILE_PREPARING: &str = r#"session | { sed -u '/"rules"/Q'; kill -9 0; }"#;
const KILLED_BEFORE_THE_COMMIT: &str = r#"{ sed -u '/"commit"/Q'; kill -9 0; } | session"#;
const KILLED_AFTER_THE_COMMIT: &str = r#"session | { sed -u '/"at_ns"/Q'; kill -9 0; }"#;
/// The session outlives its sshd process, and commits on schedule.
const DISCONNECTED_BEFORE_THE_COMMIT: &str = r#"{ sed -u '/"commit"/q'; kill -9 $PPID; } | session"#;
/// The connection stays open, but the session never receives the commit.
const STALLED_BEFORE_THE_COMMIT: &str = r#"{ sed -u '/"commit"/Q'; while read -r _; do :; done; } | session"#;

/// Injects `fault`, expects it to fail because of host b, and returns stderr.
#[track_caller]
fn failed_injection(hosts: &Hosts, fault: &str, first_login: &str, later_logins: &str) -> String {
    let (playdead, marker) = (program(), hosts.write("first-login", ""));
    let script = format!(
        "session() {{ (PATH=$(dirname {playdead}):$PATH; exec playdead session); }}\n\
         if rm {marker} 2>/dev/null; then {first_login}; else {later_logins}; fi\n"
    );
    hosts.pretend("b", &script);
    let output = hosts.run("x", &line_with(&format!("--nodes {}", hosts.nodes("")), fault));
    let stderr = stderr_of(&output);
    assert_eq!(output.status.code(), Some(1), "{first_login}: {stderr}");
    assert!(stderr.contains("b: "), "{first_login}: {stderr}");
    hosts.wait_for_parts();
    stderr
}

fn hosts_with_rules(hosts: &Hosts) -> Vec<&str> {
    ["a", "b", "c"].into_iter().filter(|host| !hosts.listed(host).is_empty()).collect()
}

#[test]
fn a_killed_session_leaves_no_rules_on_any_host() {
    let hosts = Hosts::up();
    for (first_login, outcome) in [
        (KILLED_WHILE_PREPARING, "nothing was changed\n"),
        (KILLED_AFTER_THE_COMMIT, "rolled back on a, b, c\n"),
        (KILLED_BEFORE_THE_COMMIT, "rolled back on a, b, c\n"),
    ] {
        let stderr = failed_injection(&hosts, PARTITION, first_login, HEALTHY);
        assert_eq!(hosts_with_rules(&hosts), [""; 0], "{first_login}: {stderr}");
        assert!(stderr.ends_with(outcome), "{first_login}: {stderr}");
    }
}

#[test]
fn the_rollback_waits_for_the_commit_of_a_disconnected_session() {
    let hosts = Hosts::up();
    let stderr =
        failed_injection(&hosts, "dead-host --node b 10.97.0.9 --for 5m", DISCONNECTED_BEFORE_THE_COMMIT, HEALTHY);
    assert_eq!(hosts_with_rules(&hosts), [""; 0], "{stderr}");
    assert!(stderr.ends_with("rolled back on b\n"), "{stderr}");
}

#[test]
fn the_error_names_a_host_that_cannot_be_rolled_back() {
    let hosts = Hosts::up();
    let stderr = failed_injection(&hosts, PARTITION, KILLED_AFTER_THE_COMMIT, "exit 255");
    assert_eq!(hosts_with_rules(&hosts), ["b"], "{stderr}");
    assert!(stderr.contains("rolled back on a, c; the fault expires at ") && stderr.ends_with(" on b\n"), "{stderr}");
}

#[test]
fn the_command_does_not_start_unless_every_host_confirms_the_commit() {
    let hosts = Hosts::up();
    let marker = hosts.write("not-started", "");
    let fault = format!("partition a b,c --privileged -- rm {marker}");
    let stderr = failed_injection(&hosts, &fault, STALLED_BEFORE_THE_COMMIT, HEALTHY);
    assert!(Path::new(&marker).exists(), "{stderr}");
    assert_eq!(hosts_with_rules(&hosts), [""; 0], "{stderr}");
    assert!(stderr.ends_with("rolled back on a, b, c\n"), "{stderr}");
}
