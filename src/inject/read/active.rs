//! A fault as read from the kernel, which holds the only record of it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use ipnet::IpNet;

use super::counters::{BothHits, Hits, Packets};
use crate::fault::{
    Bounds, Fault, HitCheck, Kind, Lifetime, MacAddresses, MatchedCgroups, Meta, MovedCgroups, Name, PartitionExtent,
    ResolvedPeer, ResolvedScope, joined, list_peers, marked_kind,
};
use crate::nft::Family;

#[derive(Debug, Clone)]
pub(crate) struct ActiveFault {
    pub(crate) name: Name,
    /// The comment of its tables.
    pub(crate) comment: String,
    /// `None` if this release cannot parse the comment. Such a fault can still be listed and healed.
    pub(crate) meta: Option<Meta>,
    /// The version of playdead that injected it, if stored.
    pub(crate) version: Option<String>,
    /// A summary of its peers, if stored. It is known without reading them.
    pub(super) bounds: Option<Bounds>,
    pub(crate) families: Vec<Family>,
    /// Its rules are switched off: a partition's commit time has not come, or a slow fault's holder is stopped.
    pub(crate) is_shut: bool,
    /// The number of its tables that have rules. Healing disables the rules first, and may be killed before it deletes
    /// the tables. Only accurate after a complete read.
    pub(crate) with_rules: usize,
    /// The netlink port of the socket that holds it.
    pub(crate) owner: Option<u32>,
    pub(crate) peers: Vec<ResolvedPeer>,
    pub(crate) connects_to: Vec<ResolvedPeer>,
    /// See [`Fault::opened_connections`].
    pub(in crate::inject) opened_connections: BTreeSet<(SocketAddr, SocketAddr)>,
    /// The endpoints that are blocked for a local process's shared user.
    pub(in crate::inject) endpoints: BTreeSet<SocketAddr>,
    pub(in crate::inject) has_companion: bool,
    /// See [`Fault::allows_no_hits`].
    pub(crate) allows_no_hits: bool,
    pub(crate) with: Vec<IpNet>,
    pub(crate) except: Vec<ResolvedPeer>,
    pub(in crate::inject) macs: MacAddresses,
    pub(crate) scope: Option<ResolvedScope>,
    pub(crate) cgroups: MatchedCgroups,
    pub(in crate::inject) moved: Option<MovedCgroups>,
    pub(crate) to: Hits,
    pub(crate) from: Hits,
    /// The TCP packets of health checks and verifying probes among `to` and `from`. `None` if the rules record nothing
    /// for a verdict.
    pub(in crate::inject) checks: Option<Packets>,
    /// What is left of a lease; zero once it has expired.
    pub(crate) left: Option<Duration>,
    /// Devices that were added or renamed after the injection. Only a survey fills this in.
    pub(crate) late: Vec<String>,
}

impl ActiveFault {
    pub(crate) fn hits(&self) -> BothHits {
        BothHits { to: self.to, from: self.from, checks: self.checks.unwrap_or_default() }
    }

    pub(crate) fn kind(&self) -> Option<Kind> {
        self.meta.as_ref().map(|meta| meta.kind)
    }

    /// Also works for an unrecognized fault.
    pub(crate) fn kind_name(&self) -> &str {
        marked_kind(&self.comment).and_then(|kind| kind.split(':').next()).unwrap_or_default()
    }

    pub(crate) fn lease(&self) -> Option<Duration> {
        self.meta.as_ref()?.lease
    }

    pub(crate) fn partition(&self) -> Option<PartitionExtent> {
        self.meta.as_ref()?.partition
    }

    pub(crate) fn is_share(&self) -> bool {
        self.partition().is_some()
    }

    /// When the fault was injected. This distinguishes it from other faults that have had the same name.
    pub(crate) fn since(&self) -> Option<&str> {
        self.meta.as_ref().map(|meta| meta.since.as_str())
    }

    /// Whether this is the same injection as `fault`.
    pub(crate) fn is(&self, fault: &Fault) -> bool {
        self.name == fault.name && self.since() == Some(&fault.since)
    }

    /// False only if it certainly affects none of these peers.
    pub(in crate::inject) fn may_overlap(&self, peers: &[ResolvedPeer]) -> bool {
        self.bounds.as_ref().is_none_or(|bounds| bounds.may_overlap(peers))
    }

    /// Fails if the fault is unrecognized.
    pub(crate) fn require_meta(&self) -> Result<&Meta> {
        self.meta.as_ref().with_context(|| {
            let origin = self.version.as_ref().map_or_default(|version| format!(" from playdead {version}"));
            let name = &self.name;
            let own = env!("CARGO_PKG_VERSION");
            let caveat = heal_caveat(self.owner.is_some());
            format!("playdead {own} does not recognize this fault{origin}; `playdead heal {name}` removes it{caveat}")
        })
    }

    /// Whether its rules still apply. An unrecognized fault is assumed to be active.
    pub(crate) fn is_active(&self) -> bool {
        self.meta.is_none() || (self.with_rules > 0 && !self.is_shut && self.left.is_none_or(|left| !left.is_zero()))
    }

    /// Whether its lease has expired. A flapping fault only looks expired while it is inactive.
    pub(crate) fn has_expired(&self) -> bool {
        self.owner.is_none() && self.left.is_some_and(|left| left.is_zero())
    }

    /// Whether it separates processes that share their addresses.
    pub(crate) fn separates_processes(&self) -> bool {
        let has_one_table = self.meta.as_ref().is_some_and(|meta| meta.tables == 1);
        self.is_share()
            && has_one_table
            && self.connects_to.is_empty()
            && self.peers.iter().all(|peer| peer.ports.is_some())
    }

    /// Whether its peers stand for the processes that listen on their ports.
    pub(in crate::inject) fn is_about_processes(&self) -> bool {
        self.kind().is_some_and(Kind::needs_port) || !self.cgroups.0.is_empty() || self.moved.is_some()
    }

    /// Describes the problem if the fault is incomplete or switched off.
    pub(crate) fn damage(&self) -> Option<String> {
        let left = self.families.len();
        let all = self.meta.as_ref()?.tables;
        if self.with_rules == 0 {
            return Some("rules were removed by another process".into());
        }
        if self.is_shut && matches!(self.kind(), Some(Kind::Slow(_))) {
            return Some("suspended: the process holding it is stopped".into());
        }
        if self.is_shut {
            return Some("not activated: injection is pending or was interrupted".into());
        }
        if left < all {
            let families = joined(self.families.iter().map(|family| family.name()), ", ");
            return Some(format!("only {left} of {all} tables remain ({families})"));
        }
        if self.with_rules < all {
            return Some(format!("only {} of {all} tables still have rules", self.with_rules));
        }
        None
    }

    /// Returns a fault with the same rules and the remaining lifetime. `None` if it is unrecognized.
    pub(crate) fn fault(&self) -> Option<Fault> {
        let meta = self.meta.as_ref()?;
        let lifetime = match (self.owner, self.left) {
            (Some(_), _) => Lifetime::Held,
            (None, Some(left)) => Lifetime::Lease(left),
            (None, None) => Lifetime::Open,
        };
        Some(Fault {
            name: self.name.clone(),
            kind: meta.kind,
            peers: self.peers.clone(),
            connects_to: self.connects_to.clone(),
            opened_connections: self.opened_connections.clone(),
            with: self.with.clone(),
            except: self.except.clone(),
            direction: meta.direction,
            proto: meta.proto,
            connections: meta.connections,
            scope: self.scope.clone(),
            hit_check: HitCheck::Reported,
            allows_no_hits: self.allows_no_hits,
            lifetime,
            since: meta.since.clone(),
            members: Vec::new(),
            macs: self.macs.clone(),
            partition: meta.partition,
        })
    }
}

/// What to append to advice that names `playdead heal`.
pub(crate) fn heal_caveat(is_held: bool) -> &'static str {
    if is_held { " (this also ends the command or session that holds the fault)" } else { "" }
}

/// Warns that `other` affects the same peer.
pub(crate) fn overlap_note(other: &ActiveFault) -> String {
    // The peers of a partition differ between namespaces.
    let details =
        if other.is_share() { String::new() } else { format!(" ({} {})", other.kind_name(), list_peers(&other.peers)) };
    let scope = other.scope.as_ref().map_or_default(|scope| format!(" for {}", scope.program.subject()));
    format!("{}{details} is also active{scope}; the peer stays affected until both faults are healed", other.name)
}
