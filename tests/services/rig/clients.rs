//! The containers that the tests of the Python and Go clients expect.

use std::env;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use testkit::cli::program;

use super::engines::Machine;

/// Starts Docker with the cluster `etcd1` to `etcd3`, and with the container `web`, which is also the pod `default/web`.
pub(crate) fn docker_with_cluster_and_pod() -> Machine {
    let machine = Machine::with(&["docker"]);
    machine.start_cluster("docker");
    machine.start("docker", "web", "--network pdtest", "sleep infinity");
    // CRI-O describes a pod's container in these two files.
    let pid = machine.done("docker inspect --format {{.State.Pid}} web");
    let annotations = json!({
        "io.kubernetes.pod.namespace": "default",
        "io.kubernetes.pod.name": "web",
        "io.kubernetes.cri-o.ContainerType": "container",
    });
    let config = json!({ "root": { "path": format!("/proc/{pid}/root") }, "annotations": annotations });
    let files = [machine.file("config.json", &config.to_string()), machine.file("pidfile", &pid)].join(" ");
    machine.done(&format!("install -D -t /run/containers/storage/overlay-containers/web/userdata {files}"));
    machine
}

pub(crate) fn path_with_playdead() -> String {
    format!("{}:{}", Path::new(program()).parent().unwrap().display(), env::var("PATH").unwrap())
}

/// Runs a client's tests with the playdead under test, and returns their output. They must pass.
#[track_caller]
pub(crate) fn run_tests(tests: &mut Command) -> String {
    let output = tests.env("PATH", path_with_playdead()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}
