//! The fields of Kubernetes objects that playdead reads.

use std::collections::BTreeMap;
use std::net::IpAddr;

use jiff::Timestamp;
use serde::Deserialize;
use serde::de::IgnoredAny;

pub(in crate::cluster) type Labels = BTreeMap<String, String>;

/// Formats labels as a selector.
pub(in crate::cluster) fn selector(labels: &Labels) -> String {
    labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

#[derive(Deserialize)]
pub(super) struct List<T> {
    pub(super) items: Vec<T>,
}

/// What `--kube TYPE/NAME` can select.
#[derive(Deserialize)]
#[serde(tag = "kind")]
pub(in crate::cluster) enum Object {
    StatefulSet(Workload),
    #[serde(alias = "ReplicaSet", alias = "DaemonSet")]
    Deployment(Workload),
    Pod(Pod),
    Service(Service),
    #[serde(other)]
    Other,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(in crate::cluster) struct Metadata {
    pub(in crate::cluster) name: String,
    pub(in crate::cluster) namespace: String,
    pub(in crate::cluster) labels: Labels,
    pub(super) uid: String,
    annotations: Labels,
    owner_references: Vec<Owner>,
    deletion_timestamp: Option<IgnoredAny>,
    pub(super) deletion_grace_period_seconds: Option<i64>,
    pub(super) finalizers: Vec<String>,
}

#[derive(Clone, Deserialize)]
struct Owner {
    kind: String,
    name: String,
}

/// A pod, or the template for one.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(in crate::cluster) struct Pod {
    pub(in crate::cluster) metadata: Metadata,
    pub(in crate::cluster) spec: PodSpec,
    pub(in crate::cluster) status: PodStatus,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(in crate::cluster) struct PodSpec {
    pub(in crate::cluster) node_name: String,
    pub(in crate::cluster) containers: Vec<Container>,
    pub(in crate::cluster) termination_grace_period_seconds: u64,
    pub(super) volumes: Vec<Volume>,
}

#[derive(Clone, Deserialize)]
pub(super) struct Volume {
    pub(super) name: String,
    /// Its only key is the kind of volume, such as `emptyDir`.
    #[serde(flatten)]
    pub(super) source: serde_json::Map<String, serde_json::Value>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(in crate::cluster) struct Container {
    pub(in crate::cluster) image: String,
    pub(in crate::cluster) command: Vec<String>,
    pub(in crate::cluster) args: Vec<String>,
    pub(in crate::cluster) ports: Vec<Port>,
    pub(super) readiness_probe: Option<Probe>,
    pub(super) env: Vec<Variable>,
    pub(super) volume_mounts: Vec<VolumeMount>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) value: String,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct VolumeMount {
    pub(super) name: String,
    pub(super) mount_path: String,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct Port {
    pub(in crate::cluster) container_port: u16,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Probe {
    pub(super) initial_delay_seconds: i64,
    pub(super) period_seconds: i64,
    pub(super) success_threshold: i64,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(in crate::cluster) struct PodStatus {
    pub(super) phase: String,
    pub(super) start_time: Option<Timestamp>,
    #[serde(rename = "podIPs")]
    pod_ips: Vec<PodIp>,
    conditions: Vec<Condition>,
}

#[derive(Clone, Deserialize)]
struct PodIp {
    ip: IpAddr,
}

#[derive(Clone, Deserialize)]
struct Condition {
    r#type: String,
    status: String,
}

impl Pod {
    /// The UID by which the container runtime knows the pod. For a static pod, the API has only a mirror.
    pub(super) fn runtime_uid(&self) -> &str {
        self.metadata.annotations.get("kubernetes.io/config.mirror").unwrap_or(&self.metadata.uid)
    }

    pub(in crate::cluster) fn stateful_set(&self) -> Option<&str> {
        let mut owners = self.metadata.owner_references.iter();
        owners.find(|owner| owner.kind == "StatefulSet").map(|owner| owner.name.as_str())
    }

    pub(in crate::cluster) fn has_finished(&self) -> bool {
        ["Succeeded", "Failed"].contains(&self.status.phase.as_str())
    }

    pub(in crate::cluster) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// Empty unless the pod has a network namespace. Its containers may still be starting.
    pub(in crate::cluster) fn addresses(&self) -> Vec<IpAddr> {
        self.status.pod_ips.iter().filter(|_| !self.has_finished()).map(|entry| entry.ip).collect()
    }

    pub(super) fn is_ready(&self) -> bool {
        self.status.conditions.iter().any(|condition| condition.r#type == "Ready" && condition.status == "True")
    }
}

/// A controller of pods.
#[derive(Clone, Deserialize)]
pub(in crate::cluster) struct Workload {
    pub(in crate::cluster) metadata: Metadata,
    pub(in crate::cluster) spec: WorkloadSpec,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(in crate::cluster) struct WorkloadSpec {
    pub(in crate::cluster) template: Pod,
    pub(in crate::cluster) service_name: String,
    pub(super) pod_management_policy: String,
    selector: LabelSelector,
    replicas: u32,
    ordinals: Ordinals,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct LabelSelector {
    match_labels: Labels,
    match_expressions: Vec<Expression>,
}

#[derive(Clone, Deserialize)]
struct Expression {
    key: String,
    operator: String,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct Ordinals {
    start: u32,
}

impl Workload {
    /// The label selector of its pods.
    pub(in crate::cluster) fn selector(&self) -> String {
        let LabelSelector { match_labels, match_expressions } = &self.spec.selector;
        let term = |Expression { key, operator, values }: &Expression| match operator.as_str() {
            "Exists" => key.clone(),
            "DoesNotExist" => format!("!{key}"),
            _ => format!("{key} {} ({})", operator.to_lowercase(), values.join(",")),
        };

        let mut terms = Vec::new();
        if !match_labels.is_empty() {
            terms.push(selector(match_labels));
        }
        terms.extend(match_expressions.iter().map(term));
        terms.join(",")
    }

    /// The pods that a StatefulSet should have, in the order in which it creates them.
    pub(in crate::cluster) fn pod_names(&self) -> Vec<String> {
        let first = self.spec.ordinals.start;
        (first..first + self.spec.replicas).map(|ordinal| format!("{}-{ordinal}", self.metadata.name)).collect()
    }
}

#[derive(Deserialize)]
pub(in crate::cluster) struct Service {
    pub(in crate::cluster) metadata: Metadata,
    pub(in crate::cluster) spec: ServiceSpec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(in crate::cluster) struct ServiceSpec {
    /// Contains `None` if the Service is headless.
    #[serde(rename = "clusterIPs")]
    pub(in crate::cluster) cluster_ips: Vec<String>,
    pub(in crate::cluster) selector: Labels,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_stateful_set_names_its_pods_from_its_first_ordinal_and_keeps_selector_expressions() {
        let expressions = json!([
            { "key": "tier", "operator": "NotIn", "values": ["a", "b"] },
            { "key": "canary", "operator": "DoesNotExist" },
        ]);
        let selector = json!({ "matchLabels": { "app": "db" }, "matchExpressions": expressions });
        let spec = json!({ "replicas": 2, "ordinals": { "start": 5 }, "selector": selector });
        let set: Workload = serde_json::from_value(json!({ "metadata": { "name": "db" }, "spec": spec })).unwrap();
        assert_eq!(set.pod_names(), ["db-5", "db-6"]);
        assert_eq!(set.selector(), "app=db,tier notin (a,b),!canary");
    }
}
