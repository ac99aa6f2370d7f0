//! `sudo playdead` for a user outside the `docker` group, with Podman installed beside Docker.

use std::process::Output;

use testkit::cli::program;

use crate::rig::engines::Machine;

/// Returns stdout and stderr.
#[track_caller]
fn assert_ends(output: &Output, code: i32, expected: &str) -> String {
    let text = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && text.contains(expected), "{expected}: {}: {text}", output.status);
    text
}

#[testkit::extra_test]
fn under_sudo_a_missing_container_is_missing_unless_an_engine_cannot_be_queried() {
    let machine = Machine::with(&["user", "docker", "podman"]);
    let shell = |script: &str| assert_ends(&machine.command("sh").args(["-ec", script]).output().unwrap(), 0, "");
    let (directory, playdead) = (machine.directory().display(), program());
    shell("echo 'Defaults !syslog' >/etc/sudoers; echo 'ALL ALL=(root) NOPASSWD: ALL' >>/etc/sudoers");
    shell("echo 127.0.0.1 $(uname -n) >>/etc/hosts; useradd --no-log-init --home-dir /nonexistent homeless");
    // Otherwise Podman leaves directories in /tmp.
    shell("install -d -o homeless -m 700 /run/user/$(id -u homeless)");
    machine.start_cluster("docker");
    let node = |name| format!("nodes.{name} = {{ container = '{name}', check = 'etcd' }}\n");
    let nodes = machine.file("playdead.toml", &["etcd1", "etcd2", "etcd3"].map(node).concat());
    let run = |user: &str, line: &str| {
        let line = format!("cd {directory}; {}", line.replace("PLAYDEAD", playdead));
        let words = ["--reuid", user, "--regid", user, "--init-groups", "--reset-env", "sh", "-c", &line];
        machine.command("setpriv").args(words).output().unwrap()
    };
    assert_ends(&run("user", "docker ps"), 1, "permission denied");
    assert_ends(&run("user", "sudo PLAYDEAD quorum --wait 60s"), 0, "etcd3");
    machine.done("docker rm -f etcd3");

    for (line, code, expected) in [
        ("status --container etcd3", 1, "no running container named \"etcd3\""),
        ("quorum --compose /var/local", 1, "no running services found"),
        ("quorum --container etcd1 --container etcd3 --check etcd", 1, "no running container named \"etcd3\""),
        ("quorum --wait 1ms", 3, "no: not running"),
        (&format!("quorum --nodes {nodes}"), 0, "no: not running"),
        ("quorum --compose .", 0, "member2"),
    ] {
        for user in ["root", "user", "homeless"] {
            let text = assert_ends(&run(user, &format!("sudo PLAYDEAD {line}")), code, expected);
            assert!(!text.contains("use sudo") && !text.contains("permission denied"), "{user}: {line}: {text}");
        }
    }
    // Without Podman, the search for it ends in a directory that only root may read.
    shell("mkdir /run/bin && ln -s $(which docker) /run/bin && mkdir -m 700 /run/private");
    let only_docker = "sudo env PATH=/run/bin:/run/private PLAYDEAD quorum";
    assert_ends(&run("user", only_docker), 0, "no: not running");

    // A session must not query Docker as root, so it cannot know.
    for line in ["PLAYDEAD quorum", "PLAYDEAD dead-host --container etcd3"] {
        assert_ends(&run("user", line), 4, "use sudo");
    }
    let session = r#"echo '{"do":"status","container":"etcd3"}' | sudo PLAYDEAD session"#;
    assert_ends(&run("user", session), 0, "a session queries the engine as user user");

    let is_unknown = |line: &str, code: i32, expected: &str| {
        let text = assert_ends(&run("user", line), code, expected);
        assert!(!text.contains("no: not running") && !text.contains("use sudo"), "{line}: {text}");
    };
    is_unknown("sudo env DOCKER_HOST=unix:///run/nothing PLAYDEAD quorum", 1, "unix:///run/nothing");
    // The member may be in the caller's rootless Docker, which the default context does not select.
    shell("touch /run/user/$(id -u user)/docker.sock");
    is_unknown("sudo PLAYDEAD quorum", 4, "docker as user user");
    shell("rm /run/user/$(id -u user)/docker.sock");

    // The member runs in the caller's Podman, which then fails for the caller.
    machine.prepare_rootless();
    machine.start_rootless("etcd3", "--network none", "sleep infinity");
    assert_ends(&run("user", "sudo PLAYDEAD status --container etcd3"), 0, "nothing is active");
    shell("echo broken >/var/local/user/.config/containers/containers.conf");
    is_unknown("sudo PLAYDEAD quorum", 1, "podman as user user");
}
