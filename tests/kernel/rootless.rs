//! Every kind in a user namespace of one's own, where newer kernels forbid rules that write into packets: what a client
//! sees there.

use testkit::own_machine;

/// A client and a peer that serves, and a look of the client at a fault in its own namespace.
#[track_caller]
fn looks(fault: &str, expect: &str) {
    own_machine::run(
        true,
        &format!(
            r#"
            link client peer
            ip netns exec peer python3 -m http.server --bind 10.0.0.2 8080 >/dev/null 2>&1 & server=$!
            eventually ip netns exec client curl -s -o /dev/null http://10.0.0.2:8080
            ends 0 playdead --netns client {fault}
            {expect}
            ends 0 playdead --netns client heal
            ends 0 ip netns exec client curl -s -o /dev/null http://10.0.0.2:8080
            kill "$server"
            "#
        ),
    );
}

fn sees(kind: &str, more: &str) -> String {
    format!("ends 0 playdead --netns client probe 10.0.0.2:8080 --timeout 1500ms --expect {kind} {more}")
}

#[test]
fn a_dead_host_is_silent() {
    looks("dead-host 10.0.0.2", &sees("dead-host", ""));
}

/// What ICMP errors there lack is in the note of the command.
#[test]
fn a_dead_process_refuses() {
    let expect = format!("says 'forbids packet rewriting'\n{}", sees("dead-process", "--only connect"));
    looks("dead-process 10.0.0.2:8080", &expect);
}

#[test]
fn a_hung_process_accepts_and_says_nothing() {
    looks("hung-process 10.0.0.2:8080", &sees("hung-process", ""));
}

#[test]
fn a_router_says_that_a_host_is_unreachable() {
    looks("unreachable 10.0.0.2", &sees("unreachable", "--only connect"));
}

#[test]
fn a_rebooted_host_resets_what_was_open() {
    looks("rebooted 10.0.0.2:8080", &sees("rebooted", ""));
}

#[test]
fn a_hush_and_a_bad_link_can_be_made() {
    looks("hush 10.0.0.2:8080", "");
    looks("lossy 10.0.0.2 --percent 1", "");
}
