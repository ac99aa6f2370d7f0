//! Finds the container groups of drills that have exited. Only a group's name tells whose it is.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;

use anyhow::Result;
use nix::unistd::{User, geteuid};

use super::engine::LaunchEngine;
use super::{ContainerGroup, GROUP_LABEL};
use crate::linux::process::cgroup::Cgroup;
use crate::linux::process::cgroup::scope::ContainerParent;

/// The parent cgroup of a group whose drill has exited.
pub(crate) struct AbandonedParent {
    /// The name of the cgroup in which the service's command has started.
    pub(crate) scope: String,
    /// Its engine is unknown, and only stands for what has created the cgroup.
    group: ContainerGroup,
}

impl AbandonedParent {
    /// Calls no engine. Any user can choose the name of a delegated cgroup, so this finds only those of `user` and of
    /// this process's user.
    pub(crate) fn find_all(user: Option<&User>) -> Vec<Self> {
        let mut found = Vec::new();
        for cgroup in Cgroup::root().map_or_default(|root| root.descendants()) {
            let name = cgroup.name().trim_end_matches(".slice");
            let Some(ContainerParent { scope, owner }) = ContainerParent::parse(name) else { continue };
            let Ok(uid) = cgroup.directory().metadata().map(|directory| directory.uid()) else { continue };
            let is_ours = uid == geteuid().as_raw() || user.is_some_and(|user| uid == user.uid.as_raw());
            if is_ours && owner.has_exited() {
                let group = ContainerGroup { engine: LaunchEngine::of_parent(&cgroup, uid), name: name.into() };
                found.push(Self { scope, group });
            }
        }
        found
    }

    pub(crate) fn name(&self) -> &str {
        &self.group.name
    }

    /// Its processes must have exited.
    pub(crate) fn remove(&self) -> Result<()> {
        self.group.remove_parent()
    }
}

impl ContainerGroup {
    /// Removes the containers and helper images that exited drills have left in the engine. Returns their groups' names.
    pub(crate) fn remove_abandoned(engine: &LaunchEngine) -> Result<BTreeSet<String>> {
        let labels = engine.run(&["ps", "--all", &format!("--filter=label={GROUP_LABEL}"), "--format={{.Labels}}"])?;
        let images = engine.run(&["images", "--format={{.Repository}}"])?;

        // Docker and Podman print labels with different punctuation.
        let words = labels.split(['=', ',', ':', ' ', ']', '\n']).chain(images.lines());
        let mut names = BTreeSet::new();
        for word in words {
            let is_abandoned = ContainerParent::parse(word).is_some_and(|parent| parent.owner.has_exited());
            if is_abandoned && names.insert(word.to_owned()) {
                let group = Self { engine: engine.clone(), name: word.into() };
                group.remove_labelled(GROUP_LABEL)?;
                group.remove_anchor_image()?;
            }
        }
        Ok(names)
    }
}
