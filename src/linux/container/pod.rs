//! Finds the Kubernetes pods on this host. containerd and CRI-O keep an OCI bundle for each running container in its
//! own directory, and the bundle contains the pod's name.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use serde::Deserialize;

use crate::error::{NotRunning, Usage};
use crate::id::{NetnsId, ProcessId};
use crate::linux::netns::NetNs;
use crate::linux::remedy;
use crate::linux::rights::Capability;

/// The host's root directory, even if playdead runs in a pod with `hostPID`.
const MACHINE: &str = "/proc/1/root";

/// The state directories of containerd (standalone, k3s, k0s and `MicroK8s`) and CRI-O. Each has a subdirectory per
/// container, with this PID file beside the OCI configuration.
const CONTAINERS: [(&str, &str); 5] = [
    ("/run/containerd/io.containerd.runtime.v2.task/k8s.io", "init.pid"),
    ("/run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io", "init.pid"),
    ("/run/k0s/containerd/io.containerd.runtime.v2.task/k8s.io", "init.pid"),
    ("/var/snap/microk8s/common/run/containerd/io.containerd.runtime.v2.task/k8s.io", "init.pid"),
    ("/run/containers/storage/overlay-containers", "userdata/pidfile"),
];

#[derive(Deserialize)]
struct Spec {
    root: Root,
    annotations: Annotations,
}

#[derive(Deserialize)]
struct Root {
    path: PathBuf,
}

#[derive(Deserialize)]
struct Annotations {
    #[serde(rename = "io.kubernetes.cri.sandbox-namespace", alias = "io.kubernetes.pod.namespace")]
    namespace: String,
    #[serde(rename = "io.kubernetes.cri.sandbox-name", alias = "io.kubernetes.pod.name")]
    name: String,
    #[serde(rename = "io.kubernetes.cri.container-type", alias = "io.kubernetes.cri-o.ContainerType")]
    kind: String,
}

/// Returns the network namespace of a running pod, given as `NAMESPACE/NAME` or as an unambiguous `NAME`.
///
/// # Errors
/// Fails if no such pod runs on this host, the name is ambiguous, or the runtime's files are not readable.
pub fn namespace(name: &str) -> Result<NetNs> {
    let (pod, pid) = find(name)?;
    NetNs::of_container(pid).with_context(|| format!("pod {pod}"))
}

/// The network namespace of the pod `name` in the same Kubernetes namespace as `pod`.
///
/// # Errors
/// As [`namespace`], for either pod.
pub fn sibling(pod: &str, name: &str) -> Result<NetNs> {
    let (pod, _) = find(pod)?;
    namespace(&format!("{}/{name}", pod.split('/').next().unwrap_or_default()))
}

/// Whether the pod with this UID runs on this host, and this process may inspect it.
pub fn is_running(uid: &str) -> bool {
    // Not every runtime has an annotation for the UID, but it is part of the cgroup, log and volume paths.
    let has_uid =
        |file: &PathBuf| fs::read_to_string(file.with_file_name("config.json")).is_ok_and(|text| text.contains(uid));
    pid_files().unwrap_or_default().iter().any(|file| has_uid(file) && read(file).is_some())
}

/// `NAMESPACE/NAME` of the running pods that this process may inspect, by the [`NetNs::id`] of their namespaces.
pub fn by_namespace() -> BTreeMap<NetnsId, String> {
    let pods = running().unwrap_or_default().into_iter();
    pods.filter_map(|(pod, (_, pid))| Some((NetNs::id_at(&NetNs::path_of_pid(pid)).ok()?, pod))).collect()
}

/// Returns `NAMESPACE/NAME` and a process of the pod.
fn find(name: &str) -> Result<(String, ProcessId)> {
    let is_word = |word: &str| !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    if name.split('/').count() > 2 || !name.split('/').all(is_word) {
        bail!(Usage(format!("invalid pod name {name:?}; expected NAMESPACE/NAME")));
    }
    let pods = running()?;
    let is_meant = |pod: &&String| **pod == name || pod.rsplit('/').next() == Some(name);
    let found: Vec<_> = pods.keys().filter(is_meant).collect();
    match found.as_slice() {
        [pod] => Ok(((*pod).clone(), pods[*pod].1)),
        [] if pods.is_empty() => {
            let text = "no pods are running on this host; use --kube, or run playdead on the pod's node";
            bail!(NotRunning::not_found(text.into()))
        }
        [] => {
            let all: Vec<_> = pods.keys().map(String::as_str).collect();
            bail!(NotRunning::not_found(format!("pod {name:?} is not running on this host; pods: {}", all.join(", "))))
        }
        several => {
            let all: Vec<_> = several.iter().map(|pod| pod.as_str()).collect();
            Err(anyhow!("pod name {name:?} is ambiguous; use one of {}", all.join(", ")))
        }
    }
}

/// Returns the pods by `NAMESPACE/NAME`, each with the process of one of its containers. Prefers any container to the
/// sandbox, which lacks the files that the pod's programs use to resolve names.
fn running() -> Result<BTreeMap<String, (bool, ProcessId)>> {
    let mut pods = BTreeMap::new();
    // A container that exits meanwhile is left out.
    for (pod, process) in pid_files()?.iter().filter_map(|file| read(file)) {
        pods.entry(pod).and_modify(|known| *known = process.max(*known)).or_insert(process);
    }
    Ok(pods)
}

/// The PID file of each container of each runtime.
fn pid_files() -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for (directory, pid_file) in CONTAINERS {
        let containers = match fs::read_dir(format!("{MACHINE}{directory}")) {
            Ok(containers) => containers,
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                let problem = format!("cannot list pods in {directory}");
                bail!(remedy::denied_with(problem, Capability::SysPtrace, " or a privileged pod"))
            }
            Err(error) => return Err(error).context(directory),
        };
        files.extend(containers.filter_map(|container| Some(container.ok()?.path().join(pid_file))));
    }
    Ok(files)
}

/// Returns a container's pod, whether the container is not the sandbox, and its main process.
fn read(pid_file: &Path) -> Option<(String, (bool, ProcessId))> {
    let config = fs::read(pid_file.with_file_name("config.json")).ok()?;
    let Spec { root, annotations } = serde_json::from_slice(&config).ok()?;
    let pid: ProcessId = fs::read_to_string(pid_file).ok()?.trim().parse().ok()?;
    let root = match root.path.strip_prefix("/") {
        Ok(path) => Path::new(MACHINE).join(path),
        Err(_) => pid_file.with_file_name(root.path),
    };
    // Another process may have reused the PID, but it would have another root directory.
    let id = |path: &Path| fs::metadata(path).ok().map(|meta| (meta.dev(), meta.ino()));
    let is_its = id(&root)? == id(Path::new(&format!("/proc/{pid}/root/")))?;
    if !is_its {
        return None;
    }
    let Annotations { namespace, name, kind } = annotations;
    Some((format!("{namespace}/{name}"), (kind != "sandbox", pid)))
}
