//! `--require-hits` counts only the traffic of clients.

use std::os::fd::OwnedFd;

use testkit::cli::playdead;
use testkit::net::places::at_all;
use testkit::net::targets;

testkit::shell_tests!();

#[test]
fn rebooted_counts_a_forgotten_connection_only_if_its_client_sends() {
    at_all(|segment, at| {
        let _server = segment.serve();
        for target in targets() {
            for (script, code) in [("true", 3), ("echo >&0; ! cat", 0)] {
                let connection = OwnedFd::from(segment.connect(target));
                segment.wait_until_accepted();
                let mut command = playdead();
                command.args(["rebooted", &target.ip().to_string(), "--netns", &segment.name(at), "--require-hits"]);
                let output = command.args(["--", "sh", "-c", script]).stdin(connection).output().unwrap();
                assert!(
                    String::from_utf8_lossy(&output.stderr).contains("1 open connection closed"),
                    "{at:?}: {output:?}"
                );
                assert_eq!(output.status.code(), Some(code), "{at:?} {target} {script}: {output:?}");
            }
        }
    });
}
