//! The pods of Kubernetes workloads as nodes, including those that a StatefulSet has not created.
//!
//! A peer's name is looked up as a pod, then as a Service (only with `--pod`), and then in DNS. Through the DaemonSet,
//! a pod's ports are read from its command and arguments, but not from its `env`.

use anyhow::{Context, Error, Result, bail};

use super::detect::detect_server;
use crate::cluster::check::TlsFiles;
use crate::cluster::kube::objects::{Container, Object, Pod, Service, Workload, selector};
use crate::cluster::kube::{KubeOptions, KubePod, Kubectl, is_on_this_host};
use crate::cluster::node::{Node, NodeLocation, check_name};
use crate::cluster::server::{Server, Settings};
use crate::error::Usage;
use crate::inject::NetnsSelector;

/// The nodes of `--kube`.
#[derive(Debug, Clone, Default)]
pub(crate) struct KubeSource {
    /// Each is `TYPE/NAME` or a label selector.
    pub(crate) workloads: Vec<String>,
    pub(crate) options: KubeOptions,
    /// Further pods, as `NAME` or `NAMESPACE/NAME`. They are not members.
    pub(crate) clients: Vec<String>,
    /// Host names to look up as pods or Services.
    pub(crate) peers: Vec<String>,
    pub(crate) tls_files: TlsFiles,
}

/// A pod that exists, or that a StatefulSet should have.
struct Entry {
    /// The template, if the pod does not exist.
    pod: Pod,
    /// The workload that selected the pod.
    group: Option<String>,
    stateful_set: Option<Workload>,
}

impl Entry {
    fn new(pod: Pod) -> Self {
        Self { pod, group: None, stateful_set: None }
    }

    fn is(&self, namespace: &str, name: &str) -> bool {
        self.pod.metadata.namespace == namespace && self.pod.metadata.name == name
    }
}

impl KubeSource {
    pub(super) fn nodes(&self, warnings: &mut Vec<String>) -> Result<Vec<Node>> {
        let mut found = Found { kubectl: Kubectl::new(&self.options)?, entries: Vec::new(), services: Vec::new() };
        for workload in &self.workloads {
            found.add_workload(workload).with_context(|| format!("--kube {workload}"))?;
        }
        let selected = found.entries.len();
        for name in &self.clients {
            found.add_client(name)?;
        }
        if found.entries.is_empty() {
            bail!(Usage("a Service is only an address; also select pods, e.g. --kube sts/NAME or --pod NAME".into()));
        }
        // A short name means what it means to the client.
        let of_client = self.clients.iter().find_map(|client| Some(client.split_once('/')?.0));
        let namespace = of_client.unwrap_or(&found.kubectl.namespace).to_owned();
        for name in &self.peers {
            found.add_peer(&namespace, name, !self.clients.is_empty())?;
        }
        found.into_nodes(selected, &self.tls_files, warnings)
    }
}

struct Found {
    kubectl: Kubectl,
    entries: Vec<Entry>,
    services: Vec<Node>,
}

impl Found {
    fn add(&mut self, entry: Entry) {
        let id = &entry.pod.metadata;
        match self.entries.iter_mut().find(|known| known.is(&id.namespace, &id.name)) {
            Some(known) if known.stateful_set.is_none() => *known = entry,
            Some(_) => {}
            None => self.entries.push(entry),
        }
    }

    fn pods(&self, labels: &str) -> Result<Vec<Pod>> {
        self.kubectl.list(&self.kubectl.namespace, "pods", labels)
    }

    fn add_workload(&mut self, text: &str) -> Result<()> {
        let namespace = self.kubectl.namespace.clone();
        let entries = if text.contains(['=', '(']) {
            self.by_labels(text)?
        } else if text.contains('/') {
            match self.kubectl.get(&namespace, text)?.with_context(|| format!("not found in namespace {namespace}"))? {
                Object::StatefulSet(set) => self.of_stateful_set(&set)?,
                Object::Deployment(workload) => {
                    let entry = |pod| Entry { group: Some(workload.metadata.name.clone()), ..Entry::new(pod) };
                    self.pods(&workload.selector())?.into_iter().filter(is_current).map(entry).collect()
                }
                Object::Pod(pod) => vec![Entry::new(pod)],
                Object::Service(service) => return self.add_service(service),
                Object::Other => bail!(Usage("expected a StatefulSet, Deployment, DaemonSet, pod or Service".into())),
            }
        } else {
            bail!(Usage(format!("expected TYPE/NAME or a label selector, e.g. sts/{text} or app={text}")));
        };
        if entries.is_empty() {
            bail!("no pods found in namespace {namespace}");
        }
        for entry in entries {
            self.add(entry);
        }
        Ok(())
    }

    fn of_stateful_set(&self, set: &Workload) -> Result<Vec<Entry>> {
        let existing = self.pods(&set.selector())?;
        let entry = |name: String| {
            let mut pod = existing.iter().find(|pod| pod.metadata.name == name).unwrap_or(&set.spec.template).clone();
            pod.metadata.name = name;
            pod.metadata.namespace.clone_from(&set.metadata.namespace);
            Entry { pod, group: Some(set.metadata.name.clone()), stateful_set: Some(set.clone()) }
        };
        Ok(set.pod_names().into_iter().map(entry).collect())
    }

    /// Labels find only the pods that exist, so a matching pod or template selects its whole StatefulSet.
    fn by_labels(&self, labels: &str) -> Result<Vec<Entry>> {
        let pods = self.pods(labels)?;
        let mut entries = Vec::new();
        for set in self.kubectl.list::<Workload>(&self.kubectl.namespace, "statefulsets", "")? {
            let template = &set.spec.template.metadata.labels;
            let is_in_template = |term: &str| {
                term.split_once('=').is_some_and(|(key, value)| template.get(key).is_some_and(|own| own == value))
            };
            if labels.split(',').all(is_in_template)
                || pods.iter().any(|pod| pod.stateful_set() == Some(&set.metadata.name))
            {
                entries.extend(self.of_stateful_set(&set)?);
            }
        }
        entries.extend(pods.into_iter().filter(|pod| pod.stateful_set().is_none() && is_current(pod)).map(Entry::new));
        Ok(entries)
    }

    /// Returns whether the pod is known now.
    fn add_pod(&mut self, namespace: &str, name: &str) -> Result<bool> {
        if self.entries.iter().any(|known| known.is(namespace, name)) {
            return Ok(true);
        }
        let pod = self.kubectl.get(namespace, &format!("pod/{name}"))?;
        Ok(pod.map(|pod| self.add(Entry::new(pod))).is_some())
    }

    fn is_group(&self, name: &str) -> bool {
        self.entries.iter().any(|entry| entry.group.as_deref() == Some(name))
    }

    fn add_client(&mut self, text: &str) -> Result<()> {
        let default = self.kubectl.namespace.clone();
        let (namespace, name) = text.split_once('/').unwrap_or((&default, text));
        if !self.is_group(text) && !self.add_pod(namespace, name)? {
            bail!(Usage(format!("pod {name:?} not found in namespace {namespace}")));
        }
        Ok(())
    }

    /// Any other name is left to the DNS of the target. For a client, a workload's name means the Service of that name.
    fn add_peer(&mut self, namespace: &str, name: &str, has_client: bool) -> Result<()> {
        let is_known = self.entries.iter().any(|known| known.pod.metadata.name == name);
        if check_name(name).is_err()
            || is_known
            || (self.is_group(name) && !has_client)
            || self.add_pod(namespace, name)?
        {
            return Ok(());
        }
        self.kubectl.get(namespace, &format!("service/{name}"))?.map_or(Ok(()), |service| self.add_service(service))
    }

    /// A Service is a node with only addresses: its cluster IPs, or those of its pods if it is headless. The
    /// headless Service of a selected workload is left to that workload.
    fn add_service(&mut self, Service { metadata, spec }: Service) -> Result<()> {
        let mut addresses: Vec<_> = spec.cluster_ips.iter().filter_map(|address| address.parse().ok()).collect();
        if addresses.is_empty() && !spec.selector.is_empty() && !self.is_group(&metadata.name) {
            let pods = self.kubectl.list(&metadata.namespace, "pods", &selector(&spec.selector))?;
            addresses = pods.iter().flat_map(Pod::addresses).collect();
        }
        if !addresses.is_empty() && self.services.iter().all(|known| known.name != metadata.name) {
            self.services.push(Node { addresses, ..Node::new(metadata.name, None, None) });
        }
        Ok(())
    }

    /// The first `selected` entries can be members. Beside a StatefulSet, other pods are its clients or jobs.
    fn into_nodes(self, selected: usize, tls_files: &TlsFiles, warnings: &mut Vec<String>) -> Result<Vec<Node>> {
        let running = self.entries.iter().map(|entry| &entry.pod).filter(|pod| !pod.addresses().is_empty());
        let local_node = running.clone().find(|pod| is_on_this_host(pod)).map(|pod| pod.spec.node_name.clone());
        let is_local = local_node.as_ref().is_some_and(|own| running.clone().all(|pod| pod.spec.node_name == *own));
        let has_stateful_set = self.entries.iter().any(|entry| entry.stateful_set.is_some());
        let mut nodes: Vec<Node> = Vec::new();
        for (index, entry) in self.entries.iter().enumerate() {
            let Pod { metadata, spec, .. } = &entry.pod;
            check_name(&metadata.name).map_err(Error::msg)?;
            if nodes.iter().any(|node| node.name == metadata.name) {
                bail!(Usage(format!("pods named {} exist in two namespaces; select only one", metadata.name)));
            }
            let pod = KubePod {
                kubectl: self.kubectl.clone(),
                namespace: metadata.namespace.clone(),
                name: metadata.name.clone(),
                stateful_set: entry
                    .stateful_set
                    .as_ref()
                    .map(|set| &*set.metadata.name)
                    .or(entry.pod.stateful_set())
                    .map(Into::into),
                local_node: local_node.clone(),
            };
            let location = if is_local {
                NodeLocation::Local(NetnsSelector::Pod(pod.qualified_name()))
            } else {
                NodeLocation::Via(pod.exec())
            };
            let servers: Vec<_> = spec.containers.iter().filter(|_| index < selected).filter_map(server_of).collect();
            let mut check = servers.iter().find_map(Server::check).cloned();
            if check.take_if(|_| has_stateful_set && entry.stateful_set.is_none()).is_some() {
                let name = &metadata.name;
                warnings.push(format!(
                    "pod {name} is not in the StatefulSet, so it counts as a client; if it is a member, use --check \
                     {name}=CHECK"
                ));
            }
            let mut node = Node {
                group: entry.group.clone().filter(|group| self.services.iter().all(|service| service.name != *group)),
                tls_files: tls_files.clone(),
                directory: self.kubectl.directory.clone(),
                as_caller: self.kubectl.as_caller,
                pod: Some(pod),
                ..Node::new(metadata.name.clone(), Some(location), check)
            };
            if let Some(check) = node.check.clone() {
                let own = spec.containers.iter().filter(|one| server_of(one) == Some(Server::Of(check.clone())));
                let command = own.flat_map(|one| one.command.iter().chain(&one.args));
                node.declare_ports(Settings::new(&check, command).declared());
            }
            // `--check` must not turn a pod beside the StatefulSet into a member.
            node.servers = servers.into_iter().filter(|server| node.is_member() || server.check().is_none()).collect();
            node.access.server_names = server_names(entry);
            nodes.push(node);
        }
        Ok([nodes, self.services].concat())
    }
}

/// A pod that has ended or is ending has no successor under its name.
fn is_current(pod: &Pod) -> bool {
    !pod.has_finished() && !pod.is_terminating()
}

fn server_of(container: &Container) -> Option<Server> {
    let ports: Vec<_> = container.ports.iter().map(|port| port.container_port).collect();
    detect_server(&container.image, &[&container.command[..], &container.args].concat(), &ports)
}

/// The DNS names that a member's TLS certificate is likely to have.
fn server_names(Entry { pod, stateful_set, .. }: &Entry) -> Vec<String> {
    let Some(service) = stateful_set.as_ref().map(|set| &set.spec.service_name) else { return Vec::new() };
    let name = &pod.metadata.name;
    let namespace = &pod.metadata.namespace;
    let domains = [format!(".{namespace}.svc.cluster.local"), format!(".{namespace}.svc"), String::new()];
    domains.iter().map(|domain| format!("{name}.{service}{domain}")).chain(["localhost".into()]).collect()
}
