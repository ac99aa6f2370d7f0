//! Looks up where a named pod currently runs, and how to reach it.

use anyhow::{Error, Result, bail};
use serde::{Deserialize, Serialize};

use super::kubectl::Kubectl;
use super::objects::Pod;
use crate::cluster::via::Via;
use crate::error::{Missing, NotRunning};
use crate::linux::container::pod;
use crate::linux::process::tool::is_timeout;

/// The label of the pods in docs/daemonset.yaml, and their namespace.
const AGENT_LABEL: &str = "app=playdead";
const AGENT_NAMESPACE: &str = "playdead";

/// A StatefulSet replaces a pod under the same name, possibly on another Kubernetes node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KubePod {
    pub(in crate::cluster) kubectl: Kubectl,
    pub(in crate::cluster) namespace: String,
    pub(in crate::cluster) name: String,
    pub(in crate::cluster) stateful_set: Option<String>,
    /// The Kubernetes node that playdead runs on, if known.
    pub(in crate::cluster) local_node: Option<String>,
}

/// Where to start a session for a pod.
pub(in crate::cluster) enum Route {
    ThisHost,
    /// The DaemonSet pod on the pod's node.
    Agent(Via),
}

/// Compares UIDs, because a cluster on this host may have pods with the same names as the cluster of the context.
pub(in crate::cluster) fn is_on_this_host(pod: &Pod) -> bool {
    pod::is_running(pod.runtime_uid())
}

impl KubePod {
    /// `NAMESPACE/NAME`.
    pub(in crate::cluster) fn qualified_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Runs programs in the pod's default container.
    pub(in crate::cluster) fn exec(&self) -> Via {
        self.kubectl.exec(&self.namespace, &self.name)
    }

    /// Returns `None` if no pod has this name now.
    pub(super) fn get(&self) -> Result<Option<Pod>> {
        self.kubectl.get(&self.namespace, &format!("pod/{}", self.name))
    }

    /// Whether the API reports that no pod has this name now.
    pub(crate) fn is_absent(&self) -> bool {
        matches!(self.get(), Ok(None))
    }

    /// Fails with [`NotRunning`] unless the API reports that the pod has an address.
    pub(in crate::cluster) fn require_running(&self) -> Result<Pod> {
        match self.get()? {
            Some(pod) if !pod.addresses().is_empty() => Ok(pod),
            Some(pod) if pod.is_terminating() => Err(self.not_running("is terminating")),
            Some(pod) => Err(self.not_running(&format!("is {}", pod.status.phase))),
            None => Err(self.not_running("does not exist")),
        }
    }

    pub(super) fn not_running(&self, state: &str) -> Error {
        NotRunning { text: format!("pod {} {state}", self.qualified_name()), exists: true }.into()
    }

    /// Explains why a pod is no longer on this host. A pod that has moved must not count as down.
    pub(in crate::cluster) fn explain_absence(&self) -> Error {
        match self.require_running().map(|pod| pod.spec.node_name) {
            Ok(node) if Some(&node) == self.local_node.as_ref() => self.not_running("is not running"),
            Ok(node) => Error::msg(format!(
                "pod {} is now on Kubernetes node {node}; run playdead again to reach it there",
                self.qualified_name()
            )),
            Err(error) => error,
        }
    }

    pub(in crate::cluster) fn route(&self) -> Result<Route> {
        let pod = self.require_running()?;
        if is_on_this_host(&pod) { Ok(Route::ThisHost) } else { self.agent_on(&pod.spec.node_name).map(Route::Agent) }
    }

    /// Does not search all namespaces, because an agent receives TLS keys and any tenant can use its label.
    fn agent_on(&self, node: &str) -> Result<Via> {
        let given = self.kubectl.agent_namespace.as_deref();
        let mut namespaces = given.map_or_else(|| vec![AGENT_NAMESPACE, &self.namespace], |given| vec![given]);
        namespaces.dedup();
        let is_agent = |pod: &Pod| pod.spec.node_name == node && pod.is_ready() && !pod.is_terminating();
        let mut failure = String::new();
        for namespace in &namespaces {
            // The user may be allowed to read only one of the namespaces.
            match self.kubectl.list(namespace, "pods", AGENT_LABEL).map(|pods| pods.into_iter().find(is_agent)) {
                Ok(Some(agent)) => return Ok(self.kubectl.exec(namespace, &agent.metadata.name)),
                Ok(None) => {}
                Err(error) if is_timeout(&error) => return Err(error),
                Err(error) => failure = format!(" ({error:#})"),
            }
        }
        bail!(Missing::new(format!(
            "no ready playdead pod on Kubernetes node {node} in namespace {}{failure}; apply docs/daemonset.yaml, or \
             run playdead as root on that node",
            namespaces.join(" or ")
        )))
    }
}
