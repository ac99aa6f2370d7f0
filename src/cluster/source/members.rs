//! The members of a quorum check in a session or the library.

use std::path::PathBuf;

use anyhow::{Result, bail, ensure};

use super::compose::is_compose;
use super::file::NodesFile;
use super::kubernetes::KubeSource;
use super::selectors::{NamedSelector, add_node};
use crate::cluster::check::Check;
use crate::cluster::node::Node;
use crate::error::Usage;

#[derive(Debug, Clone)]
pub(crate) enum MemberSource {
    Selectors(Vec<NamedSelector>),
    /// A nodes file, or the directory or file of a Compose project.
    Path(PathBuf),
    Kube(KubeSource),
}

impl MemberSource {
    /// Returns the nodes and warnings about them. `check` has the syntax of `--check`.
    pub(crate) fn read(&self, check: Option<&str>) -> Result<(Vec<Node>, Vec<String>)> {
        let check: Option<Check> = check
            .map(|name| serde_json::from_value(name.into()))
            .transpose()
            .map_err(|error| Usage(error.to_string()))?;
        let file = match self {
            Self::Selectors(selectors) => {
                ensure!(!selectors.is_empty(), Usage("the list of members is empty".into()));
                let (mut nodes, check) = (Vec::new(), check.unwrap_or(Check::Etcd));
                for selector in selectors {
                    add_node(&mut nodes, selector.clone(), Some(check.clone()));
                }
                return Ok((nodes, Vec::new()));
            }
            Self::Path(path) if is_compose(path) => NodesFile::read(path)?,
            Self::Path(path) => NodesFile::read(path).map_err(|error| Usage(format!("{error:#}")))?,
            Self::Kube(source) if source.workloads.is_empty() => bail!(Usage("the list of workloads is empty".into())),
            Self::Kube(source) => NodesFile::of_kube(source)?,
        };
        Ok((file.nodes, file.notes))
    }
}
