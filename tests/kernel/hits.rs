//! `--require-hits` counts only the traffic of clients.

use std::os::fd::OwnedFd;

use testkit::cli::playdead;
use testkit::net::places::at_all;
use testkit::net::targets;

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

#[test]
fn router_solicitations_and_multicast_reports_are_no_hits() {
    testkit::own_machine::run_cluster(
        r#"
        hosts 2; nodes 2
        eventually sh -c 'ip -n n1 addr show eth0 scope link -tentative | grep -q inet6'
        ends 3 playdead --nodes nodes.toml dead-host n1 --require-hits --privileged -- sh -ec '
          for n in 1 2; do
            ip -n n$n addr add ff05::$n/128 dev eth0 autojoin
            ip -n n$n addr add 239.0.0.$n/32 dev eth0 autojoin
            ip netns exec n$n python3 -Ic "if True:
              import socket, time
              icmp = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
              while icmp.connect_ex((\"ff02::1\", 0, 0, socket.if_nametoindex(\"eth0\"))): time.sleep(0.05)
              icmp.send(bytes([133, 0, 0, 0, 0, 0, 0, 0]))"
          done'
        says 'matched no packets'
        "#,
    );
}
