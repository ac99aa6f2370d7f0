//! Scripts on a machine of their own: its processes, its mounts and its names of namespaces are nobody else's.

use std::process::Command;

const HELPERS: &str = include_str!("script.sh");

/// Runs it as root of a new machine, or, without rights on this one, of a user namespace.
#[track_caller]
pub fn run(user: bool, script: &str) {
    let text = format!("mount -t tmpfs tmpfs /run\nmkdir /run/netns\n{HELPERS}\n{script}\necho all done\n");
    let mut command = Command::new("unshare");
    command.env("DEADLINE", crate::DEADLINE.as_secs().to_string());
    command.args(user.then_some("-Ur")).args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.args(["bash", "-c", &text]).env("PLAYDEAD", crate::cli::program()).env_remove("SUDO_UID");
    let output = command.output().unwrap();
    let (said, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && said.ends_with("all done\n"), "{said}{errors}");
}

/// Like [`run`] as root, in an empty working directory and with the helpers of `cluster.sh`.
#[track_caller]
pub fn run_cluster(script: &str) {
    run(false, &[include_str!("cluster.sh"), script].concat());
}

/// Like [`run_cluster`], with the unprivileged user of `sudo.sh`.
#[track_caller]
pub fn run_with_sudo(script: &str) {
    run_cluster(&[include_str!("sudo.sh"), script].concat());
}
