//! Kubernetes, through the user's `kubectl`.

mod deadlock;
mod kubectl;
mod pod;

pub(super) mod objects;

pub(crate) use kubectl::KubeOptions;
pub(super) use kubectl::Kubectl;
pub(super) use pod::{KubePod, Route, is_on_this_host};
