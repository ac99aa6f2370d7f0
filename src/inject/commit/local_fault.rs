//! A fault that this process has committed on this host.
//!
//! Deleting a table deletes its evidence, so healing reads everything back first. Any failure after the commit rolls the
//! fault back, because the caller never learns that it exists.

use std::ops::Add;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, bail};

use super::connections;
use super::connections::Closed;
use super::keepalive::Keepalive;
use super::takeover::describe_released;
use crate::fault::{Fault, Lifetime, Name, Note, PeerIndex, ResolvedPeer, in_place, list_peers};
use crate::inject::companion;
use crate::inject::evidence::escape::{FaultView, LeakChecks, Stage};
use crate::inject::evidence::leak::LeakWatch;
use crate::inject::evidence::shared::SharedReadings;
use crate::inject::evidence::verdict::{Cause, EarlyEnd, FaultEvidence};
use crate::inject::evidence::witness::{Recording, WitnessSearch};
use crate::inject::evidence::{read_back, scope};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::heal::delete::{Removed, Selection, Site, remove};
use crate::inject::heal::renew::{renew, renew_owned};
use crate::inject::netns::target::NetnsTarget;
use crate::inject::plan::limits;
use crate::inject::read::active::{ActiveFault, overlap_note};
use crate::inject::read::counters::{BothHits, Packets};
use crate::inject::read::survey::{Survey, complete, counted};
use crate::inject::read::tables::search;
use crate::inject::scope::record_open_sockets;
use crate::inject::slow::{Dropped, RunningLine, late_devices};
use crate::inject::transaction::{conflicts, own, undo};
use crate::linux::netlink::nft::Nft;
use crate::nft::index::FaultSummary;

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
    /// Declared before `nft`, so that its programs can still use that socket when they are dropped.
    pub(crate) plan: FaultPlan,
    pub(in crate::inject) nft: Arc<Nft>,
    pub(crate) replaced: Vec<ActiveFault>,
    /// The time to build and commit the transaction.
    pub(crate) took: Duration,
    pub(crate) closed: Closed,
    /// The sum of [`Closed::forged_closes`], also over the phases of a flap.
    forged_closes: AtomicU64,
    /// The committed companions of the plan. Their closed connections count as this part's.
    pub(in crate::inject) companions: Vec<LocalPart>,
    /// Set for a held fault on a kernel without owner tables.
    pub(in crate::inject) keepalive: Option<Keepalive>,
    pub(in crate::inject) leaks: LeakWatch,
    /// Also covers the companions.
    pub(in crate::inject) witnesses: WitnessSearch,
}

/// The result of removing a fault's rules.
#[derive(Default)]
pub(in crate::inject) struct Removal {
    pub(in crate::inject) evidence: FaultEvidence,
    /// Why the fault may still be active.
    pub(in crate::inject) errors: Vec<Error>,
}

impl LocalFault {
    /// The parts that have rules.
    pub(crate) fn active_parts(&self) -> impl Iterator<Item = &LocalPart> {
        self.parts.iter().filter(|part| part.plan.has_rules())
    }

    pub(crate) fn name(&self) -> Option<&Name> {
        self.parts.first().map(|part| &part.plan.fault.name)
    }

    pub(crate) fn is_listed_as(&self, listed: &ActiveFault) -> bool {
        self.parts.iter().any(|part| listed.is(&part.plan.fault))
    }

    /// Warnings for the user, without duplicates.
    pub(crate) fn notes(&self) -> Vec<Note> {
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
        let mut sum = BothHits::default();
        for part in self.active_parts() {
            part.check_lease()?;
            let hits =
                part.hits()?.with_context(|| format!("{} was removed by another process", part.plan.fault.name))?;
            sum = sum + hits;
        }
        Ok(sum)
    }

    /// The sum over the namespaces that still have the fault.
    pub(crate) fn packets(&self) -> Result<Option<Packets>> {
        let counts = self.active_parts().map(|part| Ok(part.hits()?.map(BothHits::without_checks)));
        Ok(Packets::sum(counts.collect::<Result<Vec<_>>>()?))
    }

    fn lines(&self) -> impl Iterator<Item = &RunningLine> {
        self.parts.iter().filter_map(|part| part.plan.line.as_ref())
    }

    /// What a slow fault has dropped so far. `None` for other kinds.
    pub(crate) fn dropped(&self) -> Option<Dropped> {
        self.parts.iter().filter_map(LocalPart::dropped).reduce(Add::add)
    }

    /// Describes the packets that a slow fault has dropped, and the devices that it has missed.
    pub(crate) fn slow_link_notes(&self) -> Vec<Note> {
        let mut notes = Vec::from_iter(self.dropped().and_then(Dropped::note));
        notes.extend(self.parts.iter().filter_map(LocalPart::late_devices_note));
        notes
    }

    /// Whether the fault ends with this process, even if it has a lease.
    pub(crate) fn needs_holder(&self) -> bool {
        self.active_parts().any(|part| part.plan.fault.kind.needs_holder())
    }

    /// Sets the remaining lease.
    pub(crate) fn renew(&self, lease: Duration) -> Result<()> {
        let name = self.name().context("the fault has been healed")?;
        if self.needs_holder() {
            for part in self.active_parts() {
                renew_owned(&part.plan, &part.nft, lease)?;
            }
            return Ok(());
        }
        let found = Survey::of(self.targets()?.into_iter().map(Ok), false).check()?;
        if renew(&found, name, lease)?.len() < self.active_parts().count() {
            bail!("{name} was removed by another process");
        }
        Ok(())
    }

    /// When the first lease ends, or slightly earlier. `None` without a lease.
    pub(in crate::inject) fn lease_end(&self) -> Option<Instant> {
        let Lifetime::Lease(lease) = self.active_parts().next()?.plan.fault.lifetime else { return None };
        let slowest = self.parts.iter().map(|part| part.took).max()?;
        self.last_commit?.checked_sub(self.spread + slowest)?.checked_add(lease)
    }

    /// The shortest remaining lease of the parts that the kernel still has.
    pub(in crate::inject) fn lease_left(&self) -> Result<Option<Duration>> {
        let left = self.active_parts().map(|part| read_back::lease_left(&part.plan, &part.nft));
        Ok(left.collect::<Result<Vec<_>>>()?.into_iter().flatten().min())
    }

    pub(in crate::inject) fn view(&self) -> FaultView<'_> {
        FaultView::of_plans(self.active_parts().map(|part| &part.plan))
    }

    /// Runs the detectors of a stage that includes the leak check.
    pub(in crate::inject) fn detect_with_leaks(&self, stage: Stage, shared: &SharedReadings) -> Vec<EarlyEnd> {
        let mut view = self.view();
        view.leak_checks = Some((self, shared));
        view.detect(&[stage]).early_ends
    }

    /// Reads the rules back. `packets` are the counters so far.
    pub(in crate::inject) fn evidence(&self, packets: Option<Packets>) -> Result<FaultEvidence> {
        let mut evidence = FaultEvidence { packets, ..self.traffic_evidence(&SharedReadings::default()) };
        for part in self.active_parts() {
            evidence.packets = evidence.packets.map(|packets| packets + part.forged_closes());
            evidence.add(part.witnesses_so_far()?);
        }
        evidence.early_ends.extend(self.find_defects()?);
        Ok(evidence)
    }

    /// Like [`evidence`](Self::evidence) for a steady fault, without the counters.
    pub(in crate::inject) fn evidence_in_pass(&self, shared: &SharedReadings) -> Result<FaultEvidence> {
        let mut evidence = self.traffic_evidence(shared);
        for part in self.active_parts() {
            if part.may_have_witness(shared)? {
                evidence.add(part.witnesses_so_far()?);
            }
        }
        evidence.early_ends.extend(self.find_defects()?);
        Ok(evidence)
    }

    fn find_defects(&self) -> Result<Vec<EarlyEnd>> {
        let mut defects = Vec::new();
        for part in self.active_parts().flat_map(LocalPart::with_companions) {
            defects.extend(part.find_defect()?);
            defects.extend(part.lapse());
        }
        Ok(defects)
    }

    /// The dropped packets, contacts and escapes, which are known only while the rules exist.
    fn traffic_evidence(&self, shared: &SharedReadings) -> FaultEvidence {
        let mut evidence = FaultEvidence { dropped: self.dropped(), ..FaultEvidence::default() };
        for part in self.active_parts() {
            evidence.add(scope::read(&part.plan));
        }
        evidence.early_ends.extend(self.detect_with_leaks(Stage::Rules, shared));
        evidence.gaps.extend(self.active_parts().filter_map(|part| part.leaks.gap()));
        evidence
    }

    /// Reads the rules back, and heals all namespaces at the same time.
    pub(in crate::inject) fn heal(&self) -> Removal {
        for line in self.lines() {
            line.release();
        }
        let mut removal = Removal { evidence: self.traffic_evidence(&SharedReadings::default()), errors: Vec::new() };
        let recordings: Vec<_> = self.active_parts().map(|part| part.read_recording(&part.nft)).collect();

        // Companions go first, so that killing playdead cannot orphan them.
        let companions: Vec<_> = self.active_parts().flat_map(|part| part.with_companions().skip(1)).collect();
        remove_parts(&companions, &mut removal);
        remove_parts(&self.active_parts().collect::<Vec<_>>(), &mut removal);

        for (part, recording) in self.active_parts().zip(recordings) {
            removal.evidence.add(match recording {
                Ok(recording) => part.witnesses.judge(&part.plan, &recording).into(),
                Err(error) => FaultEvidence::unverified(&error),
            });
            part.witnesses.finish();
        }
        removal
    }

    /// Does what must follow the commit of the rules. Rolls the fault back if that fails.
    pub(super) fn complete(self) -> Result<Self> {
        self.or_roll_back(|fault| {
            for part in fault.active_parts() {
                part.record_open_sockets()?;
            }
            fault.commit_companions()?;
            fault.start_keepalives()
        })
    }

    pub(super) fn or_roll_back(mut self, step: impl FnOnce(&mut Self) -> Result<()>) -> Result<Self> {
        match step(&mut self) {
            Ok(()) => Ok(self),
            Err(error) => Err(self.roll_back(error)),
        }
    }

    fn commit_companions(&mut self) -> Result<()> {
        for part in &mut self.parts {
            part.commit_companions()?;
        }
        if self.active_parts().any(|part| part.with_companions().count() > 1) {
            self.spread += self.last_commit.map_or(Duration::ZERO, |last| last.elapsed());
            self.last_commit = Some(Instant::now());
        }
        Ok(())
    }

    /// Starts renewing the parts that are held by a lease.
    fn start_keepalives(&mut self) -> Result<()> {
        let first_commit = self.last_commit.and_then(|last| last.checked_sub(self.spread));
        for part in &mut self.parts {
            part.start_keepalive(first_commit)?;
        }
        Ok(())
    }

    /// Removes the fault and restores those that it replaced. Returns `cause` with the result added.
    pub(crate) fn roll_back(&self, cause: Error) -> Error {
        for line in self.lines() {
            line.release();
        }

        let mut failures = Vec::new();
        for part in self.parts.iter().flat_map(|part| &part.companions) {
            failures.extend(companion::undo(&part.plan, &part.nft, &part.replaced).err());
        }
        for part in &self.parts {
            failures.extend(part.undo().err());
        }

        let ended: usize = self.parts.iter().map(|part| part.closed.ended).sum();
        let ended = if ended > 0 { format!("; connections already closed: {ended}") } else { String::new() };
        let released = describe_released(self.parts.iter().flat_map(LocalPart::released));
        describe_rollback(cause, &format!(" (the fault was rolled back{ended}){released}"), failures.into_iter())
    }
}

/// Reads the parts back, and removes them at the same time.
fn remove_parts(parts: &[&LocalPart], removal: &mut Removal) {
    let defects: Vec<_> = parts.iter().map(|part| part.find_defect()).collect();
    let sites: Vec<_> = parts.iter().map(|part| part.site()).collect();
    let results = remove(&sites);

    for ((part, defect), Removed { mut faults, failed }) in parts.iter().zip(defects).zip(results) {
        let packets = faults.pop().map(|healed| part.final_count(&healed));
        let defect = match defect {
            Ok(None) if packets.is_none() && failed.is_none() => Some(read_back::removed(&part.plan)),
            Ok(defect) => defect,
            Err(error) => Some(EarlyEnd::unverified(&error)),
        };
        let early_ends = defect.into_iter().chain(part.lapse()).collect();
        removal.evidence.add(FaultEvidence { packets, early_ends, ..FaultEvidence::default() });
        match failed {
            Some(error) => removal.errors.push(error.context(in_place(&part.plan.place.label))),
            // A failed heal may have left the socket unusable.
            None => {
                for program in part.plan.programs() {
                    program.share_socket(&part.nft);
                }
            }
        }
    }
}

impl LeakChecks for LocalFault {
    fn find_leak(&self, shared: &SharedReadings) -> Option<EarlyEnd> {
        self.active_parts().find_map(|part| part.find_leak(shared))
    }

    fn find_leak_if_due(&self, shared: &SharedReadings) -> Option<EarlyEnd> {
        self.active_parts().filter(|part| part.leaks.is_due()).find_map(|part| part.find_leak(shared))
    }
}

impl LocalPart {
    pub(super) fn new(plan: FaultPlan, nft: Arc<Nft>, replaced: Vec<ActiveFault>, took: Duration) -> Self {
        Self {
            plan,
            nft,
            replaced,
            took,
            closed: Closed::default(),
            forged_closes: AtomicU64::default(),
            companions: Vec::new(),
            keepalive: None,
            leaks: LeakWatch::default(),
            witnesses: WitnessSearch::default(),
        }
    }

    fn find_leak(&self, shared: &SharedReadings) -> Option<EarlyEnd> {
        self.leaks.check(&self.plan, shared, || self.is_certainly_active())
    }

    /// This part and its companions that have rules.
    pub(in crate::inject) fn with_companions(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.companions.iter().filter(|companion| companion.plan.has_rules()))
    }

    fn site(&self) -> Site<'_> {
        Site { ns: &self.plan.place.ns, nft: &self.nft, selection: Selection::Planned(&self.plan) }
    }

    fn record_open_sockets(&self) -> Result<()> {
        let FaultPlan { place, fault, rules, program: Some(program), .. } = &self.plan else { return Ok(()) };
        record_open_sockets(&place.ns, &self.nft, program, fault, rules).with_context(|| in_place(&place.label))
    }

    fn commit_companions(&mut self) -> Result<()> {
        for (plan, nft) in std::mem::take(&mut self.plan.companions) {
            let start = Instant::now();
            let inode = self.plan.place.ns.id()?.inode;
            let obsolete: Vec<_> = self.replaced.iter().map(|old| old.name.companion(inode)).collect();
            let replaced = companion::commit(&plan, &nft, &obsolete)?;
            self.companions.push(Self::new(plan, nft, replaced, start.elapsed()));
        }
        Ok(())
    }

    /// Removes the rules, and restores the replaced faults that no other process held.
    fn undo(&self) -> Result<()> {
        let port = self.nft.port()?;
        let restorable = self.replaced.iter().filter(|old| old.owner.is_none_or(|owner| owner == port));
        undo(&self.plan, &self.nft, &restorable.cloned().collect::<Vec<_>>())
    }

    /// The replaced faults that another process held.
    fn released(&self) -> impl Iterator<Item = &ActiveFault> {
        self.replaced.iter().filter(|old| old.owner.is_some_and(|owner| self.nft.port().ok() != Some(owner)))
    }

    /// Ends the direct connections first, so that the companions find only the NATed ones.
    pub(in crate::inject) fn close_connections(&self, replaced: &[ActiveFault]) -> Result<Closed> {
        let mut closed = Closed::default();
        for part in self.with_companions() {
            closed.add(&connections::close(&part.plan, replaced)?);
        }
        self.forged_closes.fetch_add(closed.forged_closes(self.plan.fault.kind), Ordering::Relaxed);
        Ok(closed)
    }

    /// `None` if another process has removed the fault or a companion.
    pub(crate) fn hits(&self) -> Result<Option<BothHits>> {
        self.hits_by(&self.nft)
    }

    fn final_count(&self, healed: &ActiveFault) -> Packets {
        healed.hits().without_checks() + self.forged_closes()
    }

    /// The FINs and RSTs with which playdead has closed the connections of programs. No counter has them.
    pub(in crate::inject) fn forged_closes(&self) -> Packets {
        Packets { to: 0, from: self.forged_closes.load(Ordering::Relaxed) }
    }

    /// False if the fault has neither matched a packet nor begun with a client's open connection.
    fn may_have_witness(&self, shared: &SharedReadings) -> Result<bool> {
        if self.witnesses.has_clients() {
            return Ok(true);
        }
        for part in self.with_companions() {
            if shared.has_matched(&part.plan, &part.nft)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn witnesses_so_far(&self) -> Result<FaultEvidence> {
        if let Some(known) = self.witnesses.known() {
            return Ok(known.into());
        }
        // The thread of a flap may be using the fault's own socket.
        let recording = self.read_recording(&Nft::open(&self.plan.place.ns)?)?;
        Ok(self.witnesses.judge(&self.plan, &recording).into())
    }

    fn read_recording(&self, nft: &Nft) -> Result<Recording> {
        let companions = self.with_companions().skip(1).map(|companion| &companion.plan);
        self.witnesses.read_recording(&self.plan, nft, companions)
    }

    fn start_keepalive(&mut self, first_commit: Option<Instant>) -> Result<()> {
        if self.plan.rules.tables.iter().any(|table| table.holder.is_some()) {
            let active_since = if self.plan.rules.has_gates() { first_commit } else { None };
            self.keepalive = Some(Keepalive::start(&self.plan, active_since)?);
        }
        for companion in &mut self.companions {
            companion.start_keepalive(first_commit)?;
        }
        Ok(())
    }

    fn check_lease(&self) -> Result<()> {
        let interrupted = || format!("{} was interrupted", self.plan.fault.name);
        if let Some(keepalive) = &self.keepalive {
            keepalive.check().with_context(interrupted)?;
        }
        if let Some(line) = &self.plan.line {
            line.check().with_context(interrupted)?;
        }
        Ok(())
    }

    pub(in crate::inject) fn dropped(&self) -> Option<Dropped> {
        self.plan.line.as_ref().map(RunningLine::dropped)
    }

    /// Whether the kernel has the rules as they were committed, and their lease has time left.
    pub(in crate::inject) fn is_certainly_active(&self) -> bool {
        if !matches!(self.find_defect(), Ok(None)) || self.lapse().is_some() {
            return false;
        }
        let has_lease = matches!(self.plan.fault.lifetime, Lifetime::Lease(_));
        !has_lease || matches!(read_back::lease_left(&self.plan, &self.nft), Ok(Some(left)) if !left.is_zero())
    }

    fn find_defect(&self) -> Result<Option<EarlyEnd>> {
        if let Some(defect) = read_back::find_defect(&self.plan, &self.nft)? {
            return Ok(Some(defect));
        }
        let Some(keepalive) = &self.keepalive else { return Ok(None) };
        if keepalive.was_cut_short()? {
            return Ok(Some(EarlyEnd::cut_short()));
        }
        Ok(None)
    }

    fn lapse(&self) -> Option<EarlyEnd> {
        self.check_lease().err().map(|error| Cause::Lapsed.with(error.root_cause().to_string()))
    }

    pub(in crate::inject) fn hits_by(&self, nft: &Nft) -> Result<Option<BothHits>> {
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
        let inode = self.plan.place.ns.id().map_or(0, |id| id.inode);
        let mut counts = Vec::new();
        for old in &self.replaced {
            let mut hits = old.hits();
            for companion in self.companions.iter().flat_map(|companion| &companion.replaced) {
                if companion.name == old.name.companion(inode) {
                    hits = hits + companion.hits();
                }
            }
            counts.push((old.name.clone(), hits.without_checks()));
        }
        counts
    }

    /// Names the devices that a slow fault has missed.
    fn late_devices_note(&self) -> Option<Note> {
        let FaultPlan { place, facts, line: Some(_), .. } = &self.plan else { return None };
        let late = late_devices(&place.ns, &facts.delay_line).ok()?;
        if late.is_empty() {
            return None;
        }
        Some(Note::gap(format!(
            "devices that were added later {} were not slowed: {}",
            in_place(&place.label),
            late.join(", ")
        )))
    }

    fn notes(&self) -> Vec<Note> {
        let mut notes = self.closed.gaps();
        for part in self.with_companions() {
            notes.extend_from_slice(&part.plan.notes);
        }
        notes.extend(self.replaced.iter().filter_map(|old| replacement_note(old, &self.plan.fault)).map(Note::advice));
        notes.extend(self.overlap_notes().unwrap_or_default());
        notes
    }

    fn overlap_notes(&self) -> Result<Vec<Note>> {
        let fault = &self.plan.fault;
        let is_nearby = |other: &FaultSummary| other.name != fault.name && other.may_overlap(&fault.peers);
        // Closing another socket may wait for the kernel, but a listing on this one could delay a flap.
        if self.nft.has_current_index()? && !self.nft.query_index(|index| index.faults().any(is_nearby))? {
            return Ok(Vec::new());
        }
        // A timeout would leave the socket that owns the fault unusable.
        let nft = Nft::open_until(&self.plan.place.ns, Instant::now() + OVERLAP_TIMEOUT)?;
        let others = complete(&nft, search(&nft, is_nearby)?)?
            .into_iter()
            .filter(|other| other.is_active() && conflicts(other, fault));
        let mut notes = Vec::new();
        for other in others {
            notes.push(Note::advice(overlap_note(&other)));
            notes.extend(limits::early_refusals(fault, &self.plan.facts, &other));
        }
        Ok(notes)
    }
}

/// Describes the side effects of replacing `old` by `new`, if there are any.
fn replacement_note(old: &ActiveFault, new: &Fault) -> Option<String> {
    let name = &old.name;
    if old.is_share() {
        // A held partition ends with its holder, which may also have been told to release it.
        if new.is_share() || old.owner.is_some() {
            return None;
        }
        return Some(format!(
            "partition {name} was replaced only in the targeted namespaces; run `playdead heal {name}` to \
             remove the rest"
        ));
    }
    if !old.is_active() {
        return None;
    }
    let ended = |peers: &[ResolvedPeer], scope: &str| {
        format!("replaced {name}: {} {} is no longer active{scope}", old.kind_name(), list_peers(peers))
    };
    // Replacing a dead host by a dead process on that host is intended.
    let new_hosts = PeerIndex::of_nets(new.peers.iter().map(|peer| peer.net));
    let new_peers = PeerIndex::new(&new.peers);
    let is_covered = |peer: &ResolvedPeer| new_peers.covers(peer) || (peer.ports.is_none() && new_hosts.covers(peer));
    let healed: Vec<_> = old.peers.iter().filter(|peer| !is_covered(peer)).cloned().collect();
    if !healed.is_empty() {
        return Some(ended(&healed, ""));
    }
    let new_with = PeerIndex::of_nets(new.with.iter().copied());
    let is_within = old.with.iter().all(|net| new_with.covers(&ResolvedPeer::of_net(*net)));
    let is_narrower = !new.with.is_empty() && (old.with.is_empty() || !is_within);
    if !is_narrower {
        return None;
    }
    Some(ended(&old.peers, " outside the new --with addresses"))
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
