//! The shell commands that kill, stop and start a pod of a StatefulSet.

use anyhow::Result;

use crate::cluster::kube::KubePod;
use crate::cluster::kube::objects::PodSpec;
use crate::cluster::node::Commands;

/// Keeps the name of a stopped pod in use, so that its StatefulSet cannot replace it. Otherwise the first new pod of a
/// restart can form a quorum with old pods that are still shutting down, which hides a deadlock.
const FINALIZER: &str = "playdead/stopped";
/// Keeps a graceful deletion within the time limit for a node's commands.
const MAX_GRACE_SECONDS: u64 = 15;

/// Only a StatefulSet brings a deleted pod back under its name. `kill` and `stop` wait until the containers are gone.
pub(super) fn commands(pod: &KubePod, spec: &PodSpec) -> Result<Commands> {
    if pod.stateful_set.is_none() {
        return Ok(Commands::default());
    }
    let resource = format!("pod/{}", pod.name);
    let kubectl = |subcommand: &str, options: &[&str]| {
        let words = pod.kubectl.words(&pod.namespace, &[&[subcommand, &resource], options].concat());
        shlex::try_join(words.iter().map(String::as_str))
    };
    let patch = |key: &str| kubectl("patch", &["-p", &format!(r#"{{"metadata":{{"{key}":["{FINALIZER}"]}}}}"#)]);
    let get = |field: &str| kubectl("get", &["--ignore-not-found", "-o", &format!("jsonpath={{.metadata.{field}}}")]);

    // With a grace period of 0, the API would forget the pod before its containers have stopped.
    let kill = kubectl("delete", &["--ignore-not-found", "--grace-period=1"])?;
    let grace = spec.termination_grace_period_seconds.clamp(1, MAX_GRACE_SECONDS);
    let stop = [
        patch("finalizers")?,
        kubectl("delete", &["--wait=false", &format!("--grace-period={grace}")])?,
        // kubelet sets this once it has removed the containers.
        kubectl("wait", &["--for=jsonpath={.metadata.deletionGracePeriodSeconds}=0"])?,
    ];
    let (stop, release) = (stop.join(" && "), patch("$deleteFromPrimitiveList/finalizers")?);
    let if_found = |query: String, pattern: &str, command: &str| {
        format!("found=$({query}) && case $found in {pattern}) {command};; esac >/dev/null")
    };
    Ok(Commands {
        kill: Some(format!("{kill} >/dev/null")),
        stop: Some(if_found(get("name")?, "?*", &stop)),
        start: Some(if_found(get("finalizers")?, &format!("*{FINALIZER}*"), &release)),
        ..Commands::default()
    })
}
