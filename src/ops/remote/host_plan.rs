//! Plans a host's part of a fault, in the session on that host.

use anyhow::{Result, bail};

use crate::cluster::resolve_peer;
use crate::error::Usage;
use crate::fault::{Fault, Lifetime, Overrides, PeerSpec};
use crate::inject::{Approved, NetnsTarget, PlanOptions, Sockets, block_inbound, plan_fault, plan_share};
use crate::linux::process::cgroup;
use crate::session::protocol::{Part, PartRules, Share};

const SHARED_CGROUP: &str = "the node shares its address and its cgroup with other programs, so it cannot fail alone; \
                             run it as a service or with `systemd-run --scope`";

/// Compiles a received part and runs the safety checks.
pub(crate) fn plan_part(target: NetnsTarget, part: &Part, sockets: &mut Sockets) -> Result<Approved> {
    let Part { allow_lockout, allows_no_hits, .. } = *part;
    let lifetime = Lifetime::Lease(part.lease);
    lifetime.check().map_err(Usage)?;

    match part.rules.clone() {
        Some(PartRules::Fault(mut resolved)) => {
            resolved.request.lifetime = lifetime;
            resolved.request.allow_lockout = allow_lockout;
            let needs_port = resolved.request.kind.needs_port();
            let resolve = |target: &NetnsTarget, peer: &PeerSpec| resolve_peer(target, peer, needs_port);
            let options = PlanOptions { allows_no_hits, ..PlanOptions::default() };
            let approved = plan_fault(&[target], &resolved, options, sockets, &resolve)?;
            if resolved.names_processes && approved.guesses_process_sockets() {
                cgroup::require_root()?;
                bail!(Usage(SHARED_CGROUP.into()));
            }
            Ok(approved.for_controller())
        }
        Some(PartRules::Share(Share { name, needs_free_name, blocked, macs, proto, partition, overrides })) => {
            let share = Fault { name, proto, allows_no_hits, macs, partition, ..block_inbound(blocked, lifetime) };
            let approved = plan_share(&target, share, Overrides { allow_lockout, ..overrides }, sockets)?;
            Ok(if needs_free_name { approved.with_agreed_name() } else { approved })
        }
        None => {
            let overrides = Overrides { replace: true, ..Overrides::default() };
            plan_share(&target, block_inbound(Vec::new(), Lifetime::Open), overrides, sockets)
        }
    }
}
