//! Detects a StatefulSet that waits for a quorum of pods that it has not created yet.

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};

use super::objects::{Pod, Probe, Workload};
use super::pod::KubePod;

impl KubePod {
    /// Describes the deadlock if this pod blocks its StatefulSet. The caller knows that the pod is live without a
    /// quorum. `voters` are the names of all voting members.
    pub(in crate::cluster) fn blocks_stateful_set(&self, voters: &[&str]) -> Result<Option<String>> {
        let Some(name) = &self.stateful_set else { return Ok(None) };
        let Some(set) = self.kubectl.get(&self.namespace, &format!("statefulset/{name}"))? else { return Ok(None) };
        let pods = self.kubectl.list(&self.namespace, "pods", &Workload::selector(&set))?;
        Ok(describe(&set, &pods, &self.name, voters, Timestamp::now()))
    }
}

fn describe(set: &Workload, pods: &[Pod], blocker: &str, voters: &[&str], now: Timestamp) -> Option<String> {
    let find = |name: &str| pods.iter().find(|pod| pod.metadata.name == name);
    let names = set.pod_names();
    let first_unready = names.iter().position(|name| !find(name).is_some_and(Pod::is_ready))?;
    let missing: Vec<_> =
        names[first_unready..].iter().map(String::as_str).filter(|name| find(name).is_none()).collect();
    let available = voters.iter().filter(|voter| !missing.contains(voter)).count();
    let name = &set.metadata.name;
    let total = voters.len();
    let quorum = voters.len() / 2 + 1;
    let is_deadlocked = set.spec.pod_management_policy == "OrderedReady"
        && names[first_unready] == blocker
        && fails_readiness_probe(find(blocker)?, now)
        && available < quorum;
    if !is_deadlocked {
        return None;
    }

    Some(format!(
        "deadlock: {blocker} fails its readiness probe without a quorum ({quorum} of {total} members), but \
         StatefulSet {name} has podManagementPolicy OrderedReady and will not create {} until {blocker} is ready; \
         use podManagementPolicy Parallel, or a readiness probe that needs no quorum",
        missing.join(" and ")
    ))
}

/// Whether an unready pod has had enough time to pass its probes.
fn fails_readiness_probe(pod: &Pod, now: Timestamp) -> bool {
    let seconds = |probe: &Probe| probe.initial_delay_seconds + probe.period_seconds * (probe.success_threshold + 2);
    let probes = pod.spec.containers.iter().filter_map(|container| container.readiness_probe.as_ref());
    let needed = probes.map(seconds).max().map(SignedDuration::from_secs);
    let age = pod.status.start_time.map(|start| now.duration_since(start));
    pod.status.phase == "Running" && !pod.is_terminating() && age.zip(needed).is_some_and(|(age, needed)| age > needed)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// `ready` has one entry per existing pod. The probe can pass after 8 s.
    fn diagnose(policy: &str, replicas: u32, ready: &[bool], age: i64) -> Option<String> {
        let spec = json!({ "replicas": replicas, "podManagementPolicy": policy });
        let set: Workload = from_value(json!({ "metadata": { "name": "db" }, "spec": spec })).unwrap();
        let pod = |(ordinal, is_ready): (usize, &bool)| {
            let probe = json!({ "initialDelaySeconds": 2, "periodSeconds": 2, "successThreshold": 1 });
            let condition = json!({ "type": "Ready", "status": if *is_ready { "True" } else { "False" } });
            from_value(json!({
                "metadata": { "name": format!("db-{ordinal}") },
                "spec": { "containers": [{ "readinessProbe": probe }] },
                "status": { "phase": "Running", "startTime": Timestamp::UNIX_EPOCH, "conditions": [condition] },
            }))
            .unwrap()
        };
        let pods: Vec<_> = ready.iter().enumerate().map(pod).collect();
        let names = set.pod_names();
        let voters: Vec<_> = names.iter().map(String::as_str).collect();
        describe(&set, &pods, "db-0", &voters, Timestamp::from_second(age).unwrap())
    }

    #[test]
    fn only_missing_pods_behind_a_failing_probe_are_a_deadlock() {
        assert!(diagnose("OrderedReady", 3, &[false], 9).unwrap().contains("will not create db-1 and db-2"));
        assert!(diagnose("OrderedReady", 5, &[false, false], 9).unwrap().contains("(3 of 5 members)"));
        assert_eq!(diagnose("Parallel", 3, &[false], 9), None);
        assert_eq!(diagnose("OrderedReady", 3, &[false], 8), None, "the probe may not have run yet");
        assert_eq!(diagnose("OrderedReady", 3, &[true], 9), None, "the next pod is about to be created");
        assert_eq!(diagnose("OrderedReady", 3, &[false, false], 9), None, "two pods can form a quorum");
        assert_eq!(diagnose("OrderedReady", 3, &[], 9), None);
    }
}
