//! Scripts on a machine of their own: its processes, its mounts and its names of namespaces are nobody else's.

use std::process::Command;

/// What every script may use. `ends CODE COMMAND ...` runs a command that must end with this code; `says TEXT ...` looks
/// for each text in what it printed. `eventually COMMAND ...` is the shell form of [`crate::eventually`].
const WORDS: &str = r#"
    set -eu
    trap 'echo "line $LINENO: $BASH_COMMAND"' ERR
    ends() {
        local code=$1 got=0
        shift
        said=$("$@" 2>&1) || got=$?
        [ "$got" = "$code" ] || { echo "$* ends with $got: $said"; exit 1; }
    }
    says() {
        local text
        for text in "$@"; do
            case $said in *"$text"*) ;; *) echo "does not say \"$text\": $said"; exit 1 ;; esac
        done
    }
    eventually() {
        local deadline=$((SECONDS + DEADLINE))
        until "$@" >/dev/null 2>&1; do
            [ "$SECONDS" -lt "$deadline" ] || { echo "timed out waiting until this succeeds: $*"; exit 1; }
            sleep 0.05
        done
    }
    playdead() { "$PLAYDEAD" "$@"; }
    # A link between two new namespaces, with 10.0.0.1 and 10.0.0.2 on it.
    link() {
        ip netns add "$1"; ip netns add "$2"
        ip -n "$1" link add eth0 type veth peer name eth0 netns "$2"
        ip -n "$1" addr add 10.0.0.1/24 dev eth0; ip -n "$2" addr add 10.0.0.2/24 dev eth0
        for place in "$1" "$2"; do ip -n "$place" link set eth0 up; ip -n "$place" link set lo up; done
    }
"#;

/// Runs it as root of a new machine, or, without rights on this one, of a user namespace.
#[track_caller]
pub fn run(user: bool, script: &str) {
    let text = format!("mount -t tmpfs tmpfs /run\nmkdir /run/netns\n{WORDS}\n{script}\necho all done\n");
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
