//! The `[nodes]` table of a nodes file or a scenario.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use nix::unistd::{getegid, geteuid};
use serde::{Deserialize, Deserializer};

use super::{KubeSource, compose, lab, toml_errors};
use crate::cluster::check::{Access, Check, TlsFiles};
use crate::cluster::node::{Commands, Node, NodeLocation, PortOrigin, check_name};
use crate::cluster::via::Via;
use crate::id::ProcessId;
use crate::inject::NetnsSelector;
use crate::linux::file::{open_path, path_of, read_found};
use crate::linux::process::privilege::{as_caller, sudo_user};

/// A `[nodes]` table, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Nodes(pub(crate) Vec<Node>);

impl<'de> Deserialize<'de> for Nodes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let table = BTreeMap::<Name, Entry>::deserialize(deserializer)?;
        Ok(Self(table.into_iter().map(|(Name(name), Entry(node))| Node { name, ..node }).collect()))
    }
}

#[derive(Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String")]
struct Name(String);

impl TryFrom<String> for Name {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        check_name(&name).map(|()| Self(name))
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, expecting = "a table, such as { netns = \"NAME\" }")]
struct Raw {
    netns: Option<String>,
    pid: Option<ProcessId>,
    container: Option<String>,
    pod: Option<String>,
    node: Option<String>,
    via: Option<String>,
    /// Stored files may have this key and `ssh-config` instead of `via`.
    ssh: Option<String>,
    ssh_config: Option<String>,
    #[serde(default)]
    addresses: Vec<IpAddr>,
    client_port: Option<NonZeroU16>,
    peer_port: Option<NonZeroU16>,
    check: Option<Check>,
    voter: Option<bool>,
    client: Option<bool>,
    master_name: Option<String>,
    server_name: Option<String>,
    cacert: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    #[serde(default)]
    commands: Commands,
    log: Option<PathBuf>,
}

/// A node without its name.
#[derive(Debug, Deserialize)]
#[serde(try_from = "Raw")]
struct Entry(Node);

impl TryFrom<Raw> for Entry {
    type Error = String;

    fn try_from(raw: Raw) -> Result<Self, String> {
        let via = match (raw.via, raw.ssh, raw.ssh_config) {
            (via, None, None) => via.map(|via| Via::new(&via)).transpose()?,
            (None, Some(destination), config) => Some(ssh_as_via(destination, config)?),
            (Some(_), Some(_), _) => return Err("set only one of via and ssh".into()),
            (_, None, Some(_)) => return Err("ssh-config needs ssh; with via, write \"ssh -F FILE HOST\"".into()),
        };
        if raw.log.is_some() && via.is_some() {
            return Err("log is not supported together with via".into());
        }
        let selectors = [
            raw.netns.map(NetnsSelector::NetNs),
            raw.pid.map(NetnsSelector::Pid),
            raw.container.map(NetnsSelector::Container),
            raw.pod.map(NetnsSelector::Pod),
        ];
        let mut locations = selectors
            .into_iter()
            .flatten()
            .map(NodeLocation::Local)
            .chain(raw.node.map(NodeLocation::Lab))
            .chain(via.map(NodeLocation::Via));
        let location = locations.next();
        if locations.next().is_some() {
            return Err("set only one of netns, pid, container, pod, node and via".into());
        }
        if location.is_none() && raw.addresses.is_empty() {
            return Err("set addresses, or one of netns, pid, container, pod, node and via".into());
        }
        let check = raw.check.or_else(|| location.as_ref().and_then(lab::default_check));
        if raw.master_name.is_some() && check != Some(Check::RedisSentinel) {
            return Err("master-name needs check = \"redis-sentinel\"".into());
        }
        if raw.voter.is_some() && check.is_none() {
            return Err("voter needs a check".into());
        }
        if raw.client.is_some() && check.is_some() {
            return Err("client is only for a node without a check".into());
        }
        if raw.server_name.is_some() && raw.cacert.is_none() && raw.cert.is_none() {
            return Err("server-name needs cacert or cert".into());
        }
        let mut defaults = Node::new(String::new(), location, None);
        defaults.set_check(check, raw.client_port.map(NonZeroU16::get));
        if defaults.client_port.is_none() && defaults.is_member() && defaults.check_command().is_none() {
            return Err("this check needs a client-port".into());
        }
        if let Some(port) = raw.peer_port {
            defaults.peer_port = Some(port.get());
            defaults.port_origins.peer = PortOrigin::User;
        }
        Ok(Self(Node {
            addresses: raw.addresses,
            is_client: raw.client,
            voter: raw.voter,
            access: Access {
                server_names: raw.server_name.into_iter().collect(),
                master_name: raw.master_name,
                ..Access::default()
            },
            tls_files: TlsFiles { cacert: raw.cacert, cert: raw.cert, key: raw.key },
            commands: raw.commands,
            log: raw.log,
            ..defaults
        }))
    }
}

/// Converts the keys `ssh` and `ssh-config`.
fn ssh_as_via(destination: String, config: Option<String>) -> Result<Via, String> {
    const SSH: &str = "ssh -T -oBatchMode=yes -oRemoteCommand=none -oConnectTimeout=10 -oServerAliveInterval=5 \
                       -oServerAliveCountMax=3";
    let is_separator = |c: char| c.is_whitespace() || c.is_control();
    if destination.is_empty() || destination.starts_with('-') || destination.contains(is_separator) {
        return Err(format!("invalid ssh destination {destination:?}; use HOST or USER@HOST, or set via"));
    }

    let mut words: Vec<_> = SSH.split(' ').map(str::to_owned).collect();
    if let Some(config) = config {
        words.extend(["-F".into(), config]);
    }
    words.push(destination);
    Ok(Via::of_words(words))
}

/// The nodes of `--nodes`, `--compose` or `--kube`.
#[derive(Debug, Clone)]
pub(crate) struct NodesFile {
    pub(crate) path: PathBuf,
    pub(crate) nodes: Vec<Node>,
    /// Whether playdead found the file by itself.
    pub(crate) is_found: bool,
    /// Warnings, such as about tables that look like nodes but are ignored.
    pub(crate) notes: Vec<String>,
}

impl NodesFile {
    /// Reads the `[nodes]` table of any TOML file, or the containers of a Compose project.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        Self::read_open(path, open_file(path)?, false)
    }

    pub(crate) fn of_kube(source: &KubeSource) -> Result<Self> {
        let mut warnings = Vec::new();
        let nodes = source.nodes(&mut warnings)?;
        Ok(Self { path: source.workloads.join(" and ").into(), nodes, is_found: false, notes: warnings })
    }

    /// Reads a file that the user did not name. It gets only the privileges of the user who called sudo. Returns `None`
    /// if anyone except that user and root can write it.
    pub(crate) fn read_found(path: &Path) -> Result<Option<Self>> {
        let caller = sudo_user()?;
        let (uid, gid) = caller.as_ref().map_or_else(|| (geteuid(), getegid()), |user| (user.uid, user.gid));
        let open = as_caller(|| open_file(path))??;
        let found = open.metadata()?;
        let is_own = |id: u32, own: u32| id == 0 || id == own;
        let by_group = found.mode() & 0o020 != 0 && !is_own(found.gid(), gid.as_raw());
        if !is_own(found.uid(), uid.as_raw()) || by_group || found.mode() & 0o002 != 0 {
            return Ok(None);
        }
        Ok(Some(Self { is_found: true, ..as_caller(|| Self::read_open(path, open, caller.is_some()))?? }))
    }

    /// `as_caller` becomes [`Node::as_caller`].
    fn read_open(path: &Path, open: File, as_caller: bool) -> Result<Self> {
        #[derive(Deserialize)]
        struct Content {
            nodes: Nodes,
        }
        let directory = directory_of(&path_of(&open));
        let mut warnings = Vec::new();
        let with_privileges = |nodes: Vec<Node>| nodes.into_iter().map(|node| Node { as_caller, ..node }).collect();
        let nodes = if compose::is_compose(path) {
            with_privileges(compose::nodes(&path_of(&open).canonicalize()?, &mut warnings)?)
        } else {
            let text = read_found(open).with_context(|| format!("cannot read {}", path.display()))?;
            let with_path = |message: String| format!("{}:{message}", path.display());
            let strays = super::stray_nodes::check(&text, |table| {
                Entry::deserialize(toml::de::ValueDeserializer::from(table.clone())).is_ok()
            });
            warnings.extend(strays.map_err(|wrong| anyhow!(with_path(wrong)))?.into_iter().map(with_path));
            let Content { nodes } = toml_errors::parse(&text).map_err(|wrong| anyhow!(with_path(wrong)))?;
            in_file(path, &directory, with_privileges(nodes.0))
        };
        Ok(Self { path: path.to_owned(), nodes, is_found: false, notes: warnings })
    }
}

fn open_file(path: &Path) -> Result<File> {
    open_path(path).with_context(|| format!("cannot read {}", path.display()))
}

/// The base of relative paths in a file: its directory, or `/` for a pipe.
pub(crate) fn directory_of(path: &Path) -> PathBuf {
    let regular = path.canonicalize().ok().filter(|path| path.is_file());
    regular.as_deref().and_then(Path::parent).unwrap_or(Path::new("/")).to_owned()
}

/// Makes the paths of nodes relative to their file. The working directory is not safe, since a sudo user chooses it.
pub(crate) fn in_file(path: &Path, directory: &Path, mut nodes: Vec<Node>) -> Vec<Node> {
    for node in &mut nodes {
        node.file = Some(path.to_owned());
        directory.clone_into(&mut node.directory);
        node.tls_files = std::mem::take(&mut node.tls_files).relative_to(directory);
        match &mut node.location {
            // Its log is relative to the lab's log directory.
            Some(NodeLocation::Lab(_)) => {}
            Some(NodeLocation::Via(via)) => via.relative_to(directory),
            _ => node.log = node.log.take().map(|log| directory.join(log)),
        }
    }
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Vec<Node>, String> {
        #[derive(Debug, Deserialize)]
        struct File {
            nodes: Nodes,
        }
        toml_errors::parse::<File>(text).map(|file| file.nodes.0)
    }

    #[test]
    fn a_table_of_nodes_is_read_with_the_usual_ports_of_each_check() {
        let nodes = parse(
            "[steps]\n[nodes.b]\nnetns = \"x\"\ncheck = \"zookeeper\"\n[nodes.a]\nnode = \"lab/etcd1\"\n\
             [nodes.c]\naddresses = [\"10.0.0.1\", \"fd00::1\"]\nclient-port = 80\ncheck = { http = \"/healthz\" }\n\
             [nodes.client]\npid = 7\n",
        );
        let nodes = nodes.unwrap();
        let shown = nodes.iter().map(|n| (n.name.as_str(), n.client_port, n.peer_port, n.check.clone()));
        let expected = [
            ("a", Some(2379), Some(2380), Some(Check::Etcd)),
            ("b", Some(2181), Some(3888), Some(Check::Zookeeper)),
            ("c", Some(80), None, Some(serde_json::from_str(r#"{"http":"/healthz"}"#).unwrap())),
            ("client", None, None, None),
        ];
        assert_eq!(shown.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn what_is_wrong_is_told_with_its_line_and_its_field() {
        for (text, line, field, what) in [
            ("[nodes.a]\nnetns = \"x\"\nclient-port = \"y\"", 3, "nodes.a.client-port", "expected a nonzero u16"),
            ("[nodes.a]\nnetns = \"x\"\npeer-port = 0", 3, "nodes.a.peer-port", "expected a nonzero u16"),
            ("[nodes.a]\nnetns = \"x\"\nport = 1", 3, "nodes.a.port", "unknown field `port`"),
            ("\n[nodes.a]\nnetns = \"x\"\npid = 1", 2, "nodes.a", "only one of"),
            ("[nodes.a]\ncheck = \"tcp\"\nnetns = \"x\"", 1, "nodes.a", "client-port"),
            ("[nodes.a]\nnetns = \"x\"\n[nodes.b]\n", 3, "nodes.b", "addresses"),
            ("[nodes.a]\nnode = \"x\"\ncheck = \"etdc\"", 3, "nodes.a.check", "unknown variant `etdc`"),
            ("[nodes.a]\naddresses = [\"10.0.0.1\",\n\"10.0.0\"]", 3, "nodes.a.addresses[1]", "invalid IP address"),
            ("[nodes.a]\nvia = \"'\"", 1, "nodes.a", "unclosed quote"),
            ("[nodes.a]\nvia = \"\"", 1, "nodes.a", "via is empty"),
            ("[nodes.a]\nssh = \"-oProxyCommand=x\"", 1, "nodes.a", "HOST or USER@HOST"),
            ("[nodes.a]\nssh = \"a\"\nvia = \"ssh a\"", 1, "nodes.a", "only one of via and ssh"),
            ("[nodes.a]\nssh-config = \"a\"\nvia = \"ssh a\"", 1, "nodes.a", "ssh-config needs ssh"),
            ("[nodes.a]\nnetns = \"x\"\ncheck = \"etcd\"\nclient = true", 1, "nodes.a", "without a check"),
            ("[nodes.leader]\nnetns = \"x\"", 1, "nodes.leader", "\"leader\" is reserved"),
            ("[nodes.a\nnetns = \"x\"", 1, "", "unclosed table"),
        ] {
            let error = parse(text).unwrap_err();
            let start = if field.is_empty() { format!("{line}: ") } else { format!("{line}: {field}: ") };
            assert!(error.starts_with(&start) && error.contains(what) && !error.contains('\n'), "{text:?}: {error}");
        }
    }
}
