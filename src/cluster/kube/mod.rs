//! Kubernetes, through the user's `kubectl`.

mod control;
mod deadlock;
mod kubectl;
mod pod;
mod storage;

pub(super) mod objects;

pub(crate) use kubectl::KubeOptions;
pub(super) use kubectl::Kubectl;
pub(crate) use pod::KubePod;
pub(super) use pod::{Route, is_on_this_host};
