//! Resolves the nodes and roles of a fault or a partition, and prepares it.

mod extent;
pub(super) mod fault;
pub(super) mod lab_route;
pub(super) mod partition;
mod sides;

use std::sync::Arc;

use anyhow::Result;

use self::fault::prepare_fault;
use self::partition::{involves_remote_node, prepare_partition};
use self::sides::{may_name_remote_node, with_node_names};
use super::prepared::Prepared;
use super::request::{Injection, PrepareOptions, Subject};
use super::roles::{nodes_with_roles, resolve_roles, roles, side_roles};
use super::subject::resolve_subjects;
use super::targets::{TargetSelector, Targets};
use crate::cluster::{Aliases, Cluster, suggest_container};
use crate::error::Usage;
use crate::fault::{FaultRequest, PartitionRequest, Sides};
use crate::inject::Sockets;

impl Injection {
    /// Whether rules may be written on another host.
    pub(crate) fn is_remote(&self, cluster: &Cluster) -> bool {
        match &self.subject {
            Subject::Fault { selectors, .. } => selectors.iter().any(|place| place.is_remote(cluster)),
            Subject::Partition(request) => {
                involves_remote_node(cluster, &request.sides) || may_name_remote_node(cluster, &request.sides)
            }
        }
    }

    /// Whether the members are queried for their roles.
    pub(crate) fn needs_health_check(&self, cluster: &Cluster) -> bool {
        match &self.subject {
            Subject::Fault { request, selectors, .. } => !roles(cluster, request, selectors).is_empty(),
            Subject::Partition(request) => {
                matches!(request.sides, Sides::Split(_)) || !side_roles(cluster, &request.sides).is_empty()
            }
        }
    }

    pub(super) fn prepare(
        &self,
        cluster: &Arc<Cluster>,
        options: PrepareOptions,
        sockets: &mut Sockets,
    ) -> Result<Prepared> {
        if let Some(schedule) = self.flap {
            schedule.check().map_err(Usage)?;
        }
        match &self.subject {
            Subject::Fault { request, selectors, seed } => {
                let aliases = if options.is_step {
                    Aliases::default()
                } else {
                    resolve_roles(cluster, request.peers_and_filters(), selectors, *seed)?
                };
                let (request, selectors) = resolve_subjects(cluster, request, selectors, &aliases)?;
                self.prepare_resolved_fault(cluster, request, &selectors, options, sockets)
            }
            Subject::Partition(request) => {
                let sides = resolve_sides(cluster, request)?;
                let request = PartitionRequest { sides, ..request.clone() };
                prepare_partition(cluster, &request, self.flap, options, sockets)
            }
        }
    }

    fn prepare_resolved_fault(
        &self,
        cluster: &Arc<Cluster>,
        mut request: FaultRequest,
        selectors: &[TargetSelector],
        options: PrepareOptions,
        sockets: &mut Sockets,
    ) -> Result<Prepared> {
        let targets =
            if options.is_step { Targets::of_step(cluster, selectors)? } else { Targets::open(cluster, selectors)? };

        if let Targets::Remote(_) = targets {
            if let Some(feature) = options.local_only {
                targets.require_local(feature)?;
            }
            request.lifetime = options.lifetime_on_remote_nodes(request.lifetime);
        }

        match prepare_fault(cluster, targets, &request, options.for_plan(self.flap), sockets) {
            // The suggestion is a command line.
            Err(error) if !options.is_step => Err(suggest_container(error, &request)),
            prepared => prepared,
        }
    }
}

/// Replaces the addresses and roles among the sides by the names of their nodes.
fn resolve_sides(cluster: &Cluster, request: &PartitionRequest) -> Result<Sides> {
    let sides = with_node_names(cluster, &request.sides)?;
    let aliases = nodes_with_roles(cluster, &side_roles(cluster, &sides), request.seed)?;
    Ok(aliases.expand_sides(&sides))
}
