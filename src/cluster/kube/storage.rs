//! Finds out whether a pod keeps its data when it is killed.
//!
//! A kill deletes the pod, and with it every `emptyDir`, in memory or not, and the containers' own file systems.

use std::path::Path;

use anyhow::Result;

use super::objects::{Container, PodSpec, Volume};
use super::pod::KubePod;

/// The kinds of volumes that end with their pod and can hold data.
const VOLATILE_SOURCES: [&str; 2] = ["emptyDir", "ephemeral"];
/// The kinds of volumes that a pod cannot write to.
const READ_ONLY_SOURCES: [&str; 5] = ["configMap", "secret", "projected", "downwardAPI", "image"];

impl KubePod {
    /// Why the pod would lose its data, as the end of a sentence about it. `None` if no loss is visible. A pod that is
    /// no member of a cluster may have no data at all.
    pub(crate) fn volatile_storage(&self, is_member: bool) -> Result<Option<String>> {
        Ok(self.get()?.and_then(|pod| volatile_storage(&pod.spec, is_member)))
    }
}

fn volatile_storage(pod: &PodSpec, is_member: bool) -> Option<String> {
    for container in &pod.containers {
        let Some(directory) = data_directory(container) else { continue };
        let above = container.volume_mounts.iter().filter(|mount| Path::new(directory).starts_with(&mount.mount_path));
        let mount = above.max_by_key(|mount| mount.mount_path.len());
        let volume = mount.and_then(|mount| pod.volumes.iter().find(|volume| volume.name == mount.name));
        if volume.is_some_and(is_persistent) {
            return None;
        }
        return Some(format!("has its data outside a persistent volume ({directory})"));
    }

    let may_have_data = is_member || pod.volumes.iter().any(|volume| has_source(volume, &VOLATILE_SOURCES));
    let is_volatile = may_have_data && !pod.volumes.iter().any(is_persistent);
    if is_volatile { Some("has no persistent volume".into()) } else { None }
}

/// The absolute path in `--data-dir` or `ETCD_DATA_DIR`. The option may be in a shell script.
fn data_directory(container: &Container) -> Option<&str> {
    let arguments = container.command.iter().chain(&container.args);
    let words = arguments.flat_map(|argument| argument.split([' ', '\t', '\n', '=', '"', '\'']));
    let in_option =
        words.filter(|word| !word.is_empty()).skip_while(|word| !["--data-dir", "-data-dir"].contains(word)).nth(1);
    let variable = container.env.iter().find(|variable| variable.name == "ETCD_DATA_DIR");
    in_option.or(variable.map(|variable| variable.value.as_str())).filter(|path| path.starts_with('/'))
}

fn is_persistent(volume: &Volume) -> bool {
    !has_source(volume, &VOLATILE_SOURCES) && !has_source(volume, &READ_ONLY_SOURCES)
}

fn has_source(volume: &Volume, sources: &[&str]) -> bool {
    sources.iter().any(|source| volume.source.contains_key(*source))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_persistent_volume_keeps_the_data_of_a_deleted_pod() {
        let claim = json!({ "name": "data", "persistentVolumeClaim": { "claimName": "data-0" } });
        let memory = json!({ "name": "scratch", "emptyDir": { "medium": "Memory" } });
        let token = json!({ "name": "token", "projected": {} });
        let mounts = json!([{ "name": "data", "mountPath": "/data" }, { "name": "scratch", "mountPath": "/data/tmp" }]);
        for (command, volumes, is_member, is_volatile) in [
            ("etcd --data-dir=/data/$(POD)", json!([claim, memory]), true, false),
            ("exec etcd --data-dir /data/tmp/etcd", json!([claim, memory]), true, true),
            ("etcd --data-dir /database", json!([claim]), true, true),
            ("etcd --data-dir $DIR", json!([claim, memory]), true, false),
            ("etcd", json!([memory, token]), true, true),
            ("etcd", json!([token]), true, true),
            ("web", json!([token]), false, false),
            ("db", json!([memory]), false, true),
        ] {
            let container = json!({ "command": ["sh", "-c", command], "volumeMounts": mounts });
            let pod = serde_json::from_value(json!({ "containers": [container], "volumes": volumes })).unwrap();
            assert_eq!(volatile_storage(&pod, is_member).is_some(), is_volatile, "{command} {volumes}");
        }
    }
}
