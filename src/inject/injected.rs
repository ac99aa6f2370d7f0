//! A fault that this process has committed on this host: its notes, counters, lease and removal.

use std::ops::Add;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, bail};
use ipnet::IpNet;

use super::active::ActiveFault;
use super::companion;
use super::connections::{self, Closed};
use super::counters::{BothHits, Packets};
use super::keepalive::Keepalive;
use super::partition::cgroup_of;
use super::plan::FaultPlan;
use super::removal::{Removed, Site, remove};
use super::renew::{renew, renew_owned};
use super::slow::{Dropped, RunningLine, late_devices};
use super::survey::{Survey, complete, counted};
use super::tables::search;
use super::target::NetnsTarget;
use super::transaction::{is_met, own, undo};
use crate::fault::{Fault, Name, Target, in_place, list_peers};
use crate::linux::nft::Nft;

/// Time limit for reading the other faults of a namespace, which only affects notes.
const OVERLAP_TIMEOUT: Duration = Duration::from_secs(2);

/// A committed fault, in all of its namespaces. Dropping it heals nothing, except that a held fault ends with its sockets.
pub(crate) struct LocalFault {
    pub(crate) parts: Vec<LocalPart>,
    /// The time between the first commit and the last.
    pub(crate) spread: Duration,
    pub(crate) last_commit: Option<Instant>,
}

/// The fault in one namespace. A part without rules has only replaced other faults.
pub(crate) struct LocalPart {
    pub(crate) plan: FaultPlan,
    pub(super) nft: Arc<Nft>,
    pub(crate) replaced: Vec<ActiveFault>,
    /// The time to build and commit the transaction.
    pub(crate) took: Duration,
    pub(crate) closed: Closed,
    /// The committed companions of the plan. Their closed connections count as this part's.
    pub(super) companions: Vec<LocalPart>,
    /// Set for a held fault on a kernel without owner tables.
    pub(super) keepalive: Option<Keepalive>,
}

impl LocalFault {
    /// The parts that have rules.
    pub(crate) fn active_parts(&self) -> impl Iterator<Item = &LocalPart> {
        self.parts.iter().filter(|part| part.plan.has_rules())
    }

    pub(crate) fn name(&self) -> Option<&Name> {
        self.parts.first().map(|part| &part.plan.fault.name)
    }

    /// Warnings for the user, without duplicates.
    pub(crate) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for note in self.active_parts().flat_map(LocalPart::notes) {
            if !notes.contains(&note) {
                notes.push(note);
            }
        }
        notes
    }

    pub(crate) fn targets(&self) -> Result<Vec<NetnsTarget>> {
        self.active_parts().map(|part| part.plan.place.try_clone()).collect()
    }

    /// The sum over all namespaces. Fails if the fault is gone from any of them.
    pub(crate) fn hits(&self) -> Result<BothHits> {
        self.active_parts().try_fold(BothHits::default(), |sum, part| {
            part.check_lease()?;
            let hits =
                part.hits()?.with_context(|| format!("{} was removed by another process", part.plan.fault.name))?;
            Ok(sum + hits)
        })
    }

    /// The sum over the namespaces that still have the fault.
    pub(crate) fn packets(&self) -> Result<Option<Packets>> {
        let counts = self.active_parts().map(|part| Ok(part.hits()?.map(BothHits::packets)));
        Ok(Packets::sum(counts.collect::<Result<Vec<_>>>()?))
    }

    fn lines(&self) -> impl Iterator<Item = &RunningLine> {
        self.parts.iter().filter_map(|part| part.plan.line.as_ref())
    }

    /// What a slow fault has dropped so far. `None` for other kinds.
    pub(crate) fn dropped(&self) -> Option<Dropped> {
        self.lines().map(RunningLine::dropped).reduce(Add::add)
    }

    /// Describes the packets that a slow fault has dropped, and the devices that it has missed.
    pub(crate) fn slow_link_notes(&self) -> Vec<String> {
        let missed = |LocalPart { plan, .. }: &LocalPart| {
            let late = plan.line.as_ref().and_then(|_| late_devices(&plan.place.ns, &plan.facts.delay_line).ok())?;
            let (names, place) = (late.join(", "), in_place(&plan.place.label));
            (!late.is_empty()).then(|| format!("devices that were added later {place} were not slowed: {names}"))
        };
        self.dropped().and_then(Dropped::note).into_iter().chain(self.parts.iter().filter_map(missed)).collect()
    }

    /// Whether the fault ends with this process, even if it has a lease.
    pub(crate) fn needs_holder(&self) -> bool {
        self.active_parts().any(|part| part.plan.fault.kind.needs_holder())
    }

    /// Sets the remaining lease.
    pub(crate) fn renew(&self, lease: Duration) -> Result<()> {
        let name = self.name().context("the fault has been healed")?;
        if self.needs_holder() {
            return self.active_parts().try_for_each(|part| renew_owned(&part.plan, &part.nft, lease));
        }
        let found = Survey::of(self.targets()?.into_iter().map(Ok), false).check()?;
        if renew(&found, name, lease)?.len() < self.active_parts().count() {
            bail!("{name} was removed by another process");
        }
        Ok(())
    }

    /// Heals all namespaces at the same time. Returns the final count of each active part, or `None` for a part that
    /// was already gone.
    pub(crate) fn heal(&self) -> Vec<Result<Option<Packets>>> {
        self.lines().for_each(RunningLine::release);
        let companions = self.active_parts().flat_map(|part| part.with_companions().skip(1));
        let mut companions = remove_parts(&companions.collect::<Vec<_>>()).into_iter();
        let add_companions = |(part, own): (&LocalPart, Result<Option<Packets>>)| {
            let counts: Vec<_> = companions.by_ref().take(part.with_companions().count() - 1).chain([own]).collect();
            let counts: Option<Vec<_>> = counts.into_iter().collect::<Result<Vec<_>>>()?.into_iter().collect();
            Ok(counts.and_then(|counts| counts.into_iter().reduce(Add::add)))
        };
        self.active_parts().zip(remove_parts(&self.active_parts().collect::<Vec<_>>())).map(add_companions).collect()
    }

    /// Commits the companions of all parts. Rolls the fault back if that fails.
    pub(super) fn commit_companions(mut self) -> Result<Self> {
        if let Err(error) = self.parts.iter_mut().try_for_each(LocalPart::commit_companions) {
            return Err(self.roll_back(error));
        }
        if self.active_parts().any(|part| part.with_companions().count() > 1) {
            self.spread += self.last_commit.replace(Instant::now()).map_or(Duration::ZERO, |last| last.elapsed());
        }
        Ok(self)
    }

    /// Starts renewing the parts that are held by a lease. Rolls the fault back if that fails.
    pub(super) fn start_keepalives(mut self) -> Result<Self> {
        let first_commit = self.last_commit.and_then(|last| last.checked_sub(self.spread));
        let started = self.parts.iter_mut().try_for_each(|part| part.start_keepalive(first_commit));
        match started {
            Ok(()) => Ok(self),
            Err(error) => Err(self.roll_back(error)),
        }
    }

    /// Ends the open connections that the kind of fault ends. Rolls the fault back if that fails.
    pub(super) fn end_connections(mut self) -> Result<Self> {
        let ended = self.parts.iter_mut().try_for_each(|part| {
            let closed = part.close_connections(&part.replaced);
            part.closed = closed.with_context(|| in_place(&part.plan.place.label))?;
            Ok(())
        });
        match ended {
            Ok(()) => Ok(self),
            Err(error) => Err(self.roll_back(error)),
        }
    }

    /// Removes the fault and restores those that it replaced. Returns `cause` with the result added.
    pub(crate) fn roll_back(&self, cause: Error) -> Error {
        self.lines().for_each(RunningLine::release);
        let companions = self.parts.iter().flat_map(|part| &part.companions);
        let companions = companions.map(|part| companion::undo(&part.plan, &part.nft, &part.replaced));
        let own = self.parts.iter().map(|part| undo(&part.plan, &part.nft, &part.replaced));
        let failures = companions.chain(own).filter_map(Result::err);
        let ended: usize = self.parts.iter().map(|part| part.closed.ended).sum();
        let ended = if ended > 0 { format!("; connections already closed: {ended}") } else { String::new() };
        describe_rollback(cause, &format!(" (the fault was rolled back{ended})"), failures)
    }
}

/// Removes the parts at the same time. Returns the final count of each, or `None` if it was already gone.
fn remove_parts(parts: &[&LocalPart]) -> Vec<Result<Option<Packets>>> {
    let mut sites = Vec::new();
    for LocalPart { plan, nft, .. } in parts {
        // Another fault may have taken over the name.
        let is_own = |found: &ActiveFault| found.is(&plan.fault);
        sites.push(Site { ns: &plan.place.ns, nft, is_meant: Box::new(is_own) });
    }
    let count = |(part, Removed { mut faults, failed }): (&&LocalPart, Removed)| match failed {
        Some(error) => Err(error.context(in_place(&part.plan.place.label))),
        None => part.check_lease().map(|()| faults.pop().map(|gone| part.final_count(&gone))),
    };
    parts.iter().zip(remove(&sites)).map(count).collect()
}

impl LocalPart {
    /// This part and its companions that have rules.
    pub(super) fn with_companions(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.companions.iter().filter(|companion| companion.plan.has_rules()))
    }

    fn commit_companions(&mut self) -> Result<()> {
        for (plan, nft) in std::mem::take(&mut self.plan.companions) {
            let (start, (_, inode)) = (Instant::now(), self.plan.place.ns.id()?);
            let obsolete: Vec<_> = self.replaced.iter().map(|old| old.name.companion(inode)).collect();
            let replaced = companion::commit(&plan, &nft, &obsolete)?;
            let (took, closed) = (start.elapsed(), Closed::default());
            self.companions.push(Self { plan, nft, replaced, took, closed, companions: Vec::new(), keepalive: None });
        }
        Ok(())
    }

    /// Ends the direct connections first, so that the companions find only the NATed ones.
    pub(super) fn close_connections(&self, replaced: &[ActiveFault]) -> Result<Closed> {
        let mut closed = Closed::default();
        for part in self.with_companions() {
            closed.add(&connections::close(&part.plan, replaced)?);
        }
        Ok(closed)
    }

    /// `None` if another process has removed the fault or a companion.
    pub(crate) fn hits(&self) -> Result<Option<BothHits>> {
        self.hits_by(&self.nft)
    }

    fn final_count(&self, healed: &ActiveFault) -> Packets {
        healed.hits().packets() + self.closed.hits(self.plan.fault.kind)
    }

    fn start_keepalive(&mut self, first_commit: Option<Instant>) -> Result<()> {
        if self.plan.rules.tables.iter().any(|table| table.holder.is_some()) {
            let active_since = first_commit.filter(|_| self.plan.rules.has_gates());
            self.keepalive = Some(Keepalive::start(&self.plan, active_since)?);
        }
        self.companions.iter_mut().try_for_each(|companion| companion.start_keepalive(first_commit))
    }

    fn check_lease(&self) -> Result<()> {
        let checked = self.keepalive.as_ref().map_or(Ok(()), Keepalive::check);
        let checked = checked.and(self.plan.line.as_ref().map_or(Ok(()), RunningLine::check));
        checked.with_context(|| format!("{} was interrupted", self.plan.fault.name))
    }

    pub(super) fn hits_by(&self, nft: &Nft) -> Result<Option<BothHits>> {
        let found = own(&self.plan, nft)?;
        let mut sum = counted(nft, found.into_iter().collect())?.first().map(ActiveFault::hits);
        for companion in self.with_companions().skip(1) {
            let hits = companion.hits_by(&Nft::open(&companion.plan.place.ns)?)?;
            sum = sum.zip(hits).map(|(sum, hits)| sum + hits);
        }
        Ok(sum)
    }

    /// The names and final counts of the replaced faults.
    pub(crate) fn replaced_counts(&self) -> Vec<(Name, Packets)> {
        let inode = self.plan.place.ns.id().unwrap_or_default().1;
        let count = |old: &ActiveFault| {
            let companions = self.companions.iter().flat_map(|companion| &companion.replaced);
            let companions = companions.filter(|companion| companion.name == old.name.companion(inode));
            (old.name.clone(), companions.map(ActiveFault::hits).fold(old.hits(), Add::add).packets())
        };
        self.replaced.iter().map(count).collect()
    }

    /// The partitioned processes that have restarted into a cgroup which the rules do not match.
    pub(crate) fn restarted_processes(&self) -> impl Iterator<Item = &str> {
        let restarted = self.plan.fault.members.iter().filter(|member| {
            cgroup_of(&self.plan.place.ns, &member.name, &member.serves).is_ok_and(|cgroup| cgroup != member.group)
        });
        restarted.map(|member| member.name.as_str())
    }

    fn notes(&self) -> Vec<String> {
        let replaced = self.replaced.iter().filter_map(|old| replacement_note(old, &self.plan.fault));
        let planned = self.with_companions().flat_map(|part| part.plan.notes.clone());
        let notes = self.closed.warnings().into_iter().chain(planned).chain(replaced);
        notes.chain(self.overlap_notes().unwrap_or_default()).collect()
    }

    fn overlap_notes(&self) -> Result<Vec<String>> {
        let fault = &self.plan.fault;
        // A timeout would leave the socket that owns the fault unusable.
        let nft = Nft::open_until(&self.plan.place.ns, Instant::now() + OVERLAP_TIMEOUT)?;
        let nearby = search(&nft, |other| other.name != fault.name && other.may_overlap(&fault.peers))?;
        let others = complete(&nft, nearby)?.into_iter().filter(|other| other.is_active() && is_met(other, fault));
        Ok(others.map(|other| overlap_note(&other)).collect())
    }
}

/// Warns that `other` affects the same peer.
pub(crate) fn overlap_note(other: &ActiveFault) -> String {
    // The peers of a partition differ between namespaces.
    let details =
        if other.is_share() { String::new() } else { format!(" ({} {})", other.kind_name(), list_peers(&other.peers)) };
    format!("{}{details} is also active; the peer stays affected until both faults are healed", other.name)
}

/// Describes the side effects of replacing `old` by `new`, if there are any.
fn replacement_note(old: &ActiveFault, new: &Fault) -> Option<String> {
    let name = &old.name;
    if old.is_share() {
        return (!new.is_share()).then(|| {
            format!(
                "partition {name} was replaced only in the targeted namespaces; run `playdead heal {name}` to \
                 remove the rest"
            )
        });
    }
    if !old.is_active() {
        return None;
    }
    let ended = |peers: &[Target], scope: &str| {
        format!("replaced {name}: {} {} is no longer active{scope}", old.kind_name(), list_peers(peers))
    };
    // Replacing a dead host by a dead process on that host is intended.
    let is_covered = |peer: &Target| {
        new.peers.iter().any(|new| new.covers(peer) || (peer.ports.is_none() && new.net.contains(&peer.net)))
    };
    let healed: Vec<_> = old.peers.iter().filter(|peer| !is_covered(peer)).cloned().collect();
    if !healed.is_empty() {
        return Some(ended(&healed, ""));
    }
    let is_within = |end: &IpNet| new.with.iter().any(|with| with.contains(end));
    let is_narrower = !new.with.is_empty() && (old.with.is_empty() || !old.with.iter().all(is_within));
    is_narrower.then(|| ended(&old.peers, " outside the new --with addresses"))
}

/// Adds to `cause` that nothing was changed, or which rollbacks failed.
pub(super) fn describe_rollback(cause: Error, details: &str, failures: impl Iterator<Item = Error>) -> Error {
    let failures: Vec<_> = failures.map(|error| format!("{error:#}")).collect();
    if failures.is_empty() {
        return cause.context(format!("nothing was changed{details}"));
    }
    cause.context(format!(
        "rollback failed, so the fault may still be active (check `playdead status`): {}",
        failures.join("; ")
    ))
}
