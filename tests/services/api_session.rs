//! Docker containers and real etcd through the session of an unprivileged user.

use serde_json::{Value, json};
use testkit::cli::program;
use testkit::eventually;
use testkit::session::Session;

use crate::rig::engines::Machine;

/// The user reaches Docker only through `DOCKER_HOST`, which sudo removes.
fn unprivileged_session(machine: &Machine) -> Session {
    let allow_session = format!("echo 'user ALL=(root) NOPASSWD: {} session' >/etc/sudoers", program());
    assert!(machine.command("sh").args(["-c", &allow_session]).status().unwrap().success());
    // Every lookup would also start a rootless Podman, which is slow.
    machine.done(&format!("install {} /run/podman", machine.file("podman", "#!/bin/sh\necho no such container >&2")));
    let user = "--reuid user --regid user --init-groups --reset-env env DOCKER_HOST=tcp://127.0.0.1:2375";
    Session::start(machine.command("setpriv").args(user.split(' ')).args(["PATH=/run:/usr/bin", program(), "session"]))
}

fn about(container: &str, request: &str, name: &str) -> Value {
    json!({ "do": request, "name": name, "container": container })
}

fn heal(container: &str, name: &str) -> Value {
    json!({ "do": "heal", "require-hits": false, "names": [name], "container": container })
}

#[testkit::extra_test]
fn an_unprivileged_session_injects_in_containers_and_reports_their_restarts() {
    let machine = Machine::with(&["user", "docker"]);
    machine.start_cluster("docker");
    let mut session = unprivileged_session(&machine);
    partition_and_quorum(&machine, &mut session);
    host_network_guard(&machine, &mut session);
    restart_and_stop(&machine, &mut session);
    session.stdin = None;
    assert!(session.child.wait().unwrap().success());
    assert_eq!(machine.playdead("heal --no-require-hits --everywhere"), "nothing to heal");
}

fn partition_and_quorum(machine: &Machine, session: &mut Session) {
    let [a, b, c] = ["etcd1", "etcd2", "etcd3"].map(|name| json!({ "container": name }));
    let quorum = |wait: &str| json!({ "do": "quorum", "members": [a, b, c], "wait": wait });
    assert_eq!(session.done(&quorum("60s"))["code"], 0);
    session.refuses(&json!({ "do": "quorum", "members": [a, b, { "container": "mistyped" }] }), 2, "mistyped");

    let reply = session.done(&json!({ "do": "partition", "groups": [[a], [b, c]] }));
    eventually("only the majority has a quorum", || {
        let report = session.done(&quorum("1ms"));
        assert_eq!(report["code"], 3, "{report}");
        report["document"]["quorum"]["through"] == json!(["etcd2", "etcd3"])
    });
    let counters = session.done(&json!({ "do": "counters", "name": reply["name"] }));
    assert!(counters["from_peer"]["packets"].as_u64() > Some(0) && counters["early_ends"].is_null(), "{counters}");
    session.done(&json!({ "do": "heal", "require-hits": false, "names": [reply["name"]] }));
    let report = session.done(&json!({ "do": "quorum", "nodes": machine.directory(), "wait": "60s" }));
    assert_eq!(report["document"]["quorum"]["through"], json!(["member1", "member2", "member3"]), "{report}");

    // Without a peer, the container itself fails.
    session.done(&json!({ "do": "inject", "kind": "dead-process", "container": "etcd2", "name": "itself" }));
    let peer = format!("{}:2379", machine.address("docker", "etcd2"));
    let probe =
        json!({ "do": "probe", "container": "etcd1", "peers": peer, "only": "connect", "expect": "dead-process" });
    assert_eq!(session.done(&probe)["code"], 0);
    session.done(&heal("etcd2", "itself"));
}

fn host_network_guard(machine: &Machine, session: &mut Session) {
    machine.start("docker", "whole", "--network host", "sleep infinity");
    let inject = json!({ "do": "inject", "kind": "dead-host", "peers": "192.0.2.1", "container": "whole" });
    let partition = json!({ "do": "partition", "groups": [[{ "container": "whole" }], ["client"]] });
    for mut request in [inject, partition] {
        session.refuses(&request, 2, "container whole uses the host network");
        request["allow-host-network"] = true.into();
        let name = session.done(&request)["name"].clone();
        session.done(&json!({ "do": "heal", "require-hits": false, "names": [name] }));
    }
    session.refuses(&json!({ "do": "inject", "kind": "dead-host", "pid": 1 }), 2, "host network");
}

fn restart_and_stop(machine: &Machine, session: &mut Session) {
    let flap = json!({ "up": "50ms", "down": "50ms" });
    for (container, name, peer, flap) in [
        ("etcd1", "counted", "192.0.2.1", None),
        ("etcd1", "flapping", "192.0.2.2", Some(&flap)),
        ("etcd1", "restarted", "etcd3", None),
        ("etcd2", "stopped", "etcd3", None),
        ("etcd2", "removed", "192.0.2.1", Some(&flap)),
    ] {
        let mut request = about(container, "inject", name);
        (request["kind"], request["peers"], request["flap"]) = ("dead-host".into(), peer.into(), json!(flap));
        session.done(&request);
    }
    let groups = json!([[{ "container": "etcd1" }], [{ "container": "etcd2" }]]);
    session.done(&json!({ "do": "partition", "groups": groups, "name": "split" }));
    let matched = |counters: &Value| ["to_peer", "from_peer"].map(|way| counters[way]["packets"].as_u64().unwrap());
    for (container, name) in [("etcd1", "restarted"), ("etcd2", "stopped")] {
        eventually("the fault matches", || matched(&session.done(&about(container, "counters", name))) != [0, 0]);
    }
    machine.done("docker restart -t 0 etcd1");
    machine.done("docker kill etcd2");

    let early_ends = json!(["container etcd1 restarted with a new network namespace"]);
    let counters = session.done(&about("etcd1", "counters", "restarted"));
    assert!(matched(&counters) != [0, 0] && counters["early_ends"] == early_ends, "{counters}");
    let count = json!({ "do": "count", "name": "counted", "container": "etcd1", "heal": true });
    assert_eq!(session.ask(&count.to_string()), json!({ "ok": null }));
    session.refuses(
        &json!({ "do": "renew", "name": "restarted", "container": "etcd1", "for": "1m" }),
        1,
        "ended early",
    );
    for name in ["restarted", "flapping", "split"] {
        let report = session.done(&heal("etcd1", name));
        assert_eq!(report["document"]["healed"][0]["name"], name, "{report}");
        assert_eq!(report["document"]["early_ends"], early_ends, "{report}");
    }

    let counters = session.done(&about("etcd2", "counters", "stopped"));
    assert!(matched(&counters) != [0, 0] && counters["early_ends"].is_null(), "{counters}");
    let report = session.done(&heal("etcd2", "stopped"));
    assert_eq!((&report["document"]["healed"][0]["name"], &report["notes"]), (&json!("stopped"), &json!([])));
    assert_eq!(session.done(&heal("etcd2", "stopped"))["code"], 0);
    session.refuses(&json!({ "do": "inject", "kind": "dead-host", "container": "etcd2" }), 1, "is not running");
    machine.done("docker rm etcd2");
    assert_eq!(
        session.done(&json!({ "do": "heal", "require-hits": false, "container": "etcd2" }))["document"]["healed"][0]["name"],
        "removed"
    );
    session.refuses(&heal("mistyped", "stopped"), 1, "no running container");
}
