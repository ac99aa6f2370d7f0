//! The members of a quorum check in a session or the library.

use std::path::PathBuf;

use anyhow::{Result, bail, ensure};

use super::choice::choose_checks;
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
    Kube(Box<KubeSource>),
}

impl MemberSource {
    /// Returns the nodes and warnings about them. `checks` are values of `--check`.
    pub(crate) fn read(&self, checks: &[String]) -> Result<(Vec<Node>, Vec<String>)> {
        let parse = |text: &String| text.parse().map_err(|error| Usage(format!("invalid check {text:?}: {error}")));
        let choices = checks.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let (mut nodes, mut warnings) = self.nodes()?;
        warnings.extend(choose_checks(&mut nodes, &choices).map_err(Usage)?);
        Ok((nodes, warnings))
    }

    fn nodes(&self) -> Result<(Vec<Node>, Vec<String>)> {
        let file = match self {
            Self::Selectors(selectors) => {
                ensure!(!selectors.is_empty(), Usage("the list of members is empty".into()));
                let mut nodes = Vec::new();
                for selector in selectors {
                    add_node(&mut nodes, selector.clone(), Some(Check::Etcd));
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
