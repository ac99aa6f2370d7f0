//! Resolves the nodes and roles of a fault or a partition, and prepares it.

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
use super::roles::{holders, resolve_roles, roles, side_roles};
use super::subject::resolve_subjects;
use super::targets::Targets;
use crate::cluster::{Aliases, Cluster, suggest_container};
use crate::error::Usage;
use crate::fault::{PartitionRequest, Sides};
use crate::inject::{PlanOptions, Sockets};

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
        self.flap.map(|schedule| schedule.check()).transpose().map_err(Usage)?;
        let (request, selectors, seed) = match &self.subject {
            Subject::Fault { request, selectors, seed } => (request, selectors, *seed),
            Subject::Partition(request) => {
                let sides = with_node_names(cluster, &request.sides)?;
                let sides = holders(cluster, &side_roles(cluster, &sides), request.seed)?.expand_sides(&sides);
                let ignores_health_checks = options.ignores_health_checks;
                let request = PartitionRequest { sides, ignores_health_checks, ..request.clone() };
                return prepare_partition(cluster, &request, self.flap, options, sockets);
            }
        };
        let aliases = if options.is_step {
            Aliases::default()
        } else {
            resolve_roles(cluster, request.peers_and_filters(), selectors, seed)?
        };
        let (mut request, selectors) = resolve_subjects(cluster, request, selectors, &aliases)?;
        request.ignores_health_checks = options.ignores_health_checks;
        let targets =
            if options.is_step { Targets::of_step(cluster, &selectors) } else { Targets::open(cluster, &selectors) }?;
        if let Targets::Remote(_) = targets {
            options.local_only.map(|feature| targets.require_local(feature)).transpose()?;
            request.lifetime = options.lifetime_on_remote_nodes(request.lifetime);
        }
        let plan_options = PlanOptions { dry_run: options.dry_run, flap: self.flap };
        let prepared = prepare_fault(cluster, targets, &request, plan_options, sockets);
        // The suggestion is a command line.
        prepared.map_err(|error| if options.is_step { error } else { suggest_container(error, &request) })
    }
}
