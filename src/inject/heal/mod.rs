//! Heals faults regardless of which process injected them. A fault counts as healed only once the kernel confirms it.

pub(super) mod delete;
pub(super) mod holder;
pub(super) mod renew;
mod resume;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, bail};

use self::delete::{Removed, Selection, Site, remove};
use self::holder::terminate_holder;
use super::companion;
use super::netns::target::{NetnsSelector, NetnsTarget};
use super::read::active::{ActiveFault, heal_caveat, overlap_note};
use super::read::survey::{READ_TIMEOUT, Survey, Surveyed, complete, faults_of};
use super::read::tables::outline;
use crate::error::all_of;
use crate::fault::{Name, ResolvedPeer, UNNAMED, in_place, joined, meet};
use crate::linux::netlink::nft::Nft;

/// Interval between checks for whether a held fault has been released.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The result of healing on this host.
#[derive(Default)]
pub(crate) struct LocalHeal {
    /// The namespace label and name of each healed fault.
    pub(crate) healed: Vec<(String, Name)>,
    /// One-line notes for the user.
    pub(crate) notes: Vec<String>,
    /// Names and peers for which no fault was found.
    pub(crate) unknown: Vec<String>,
    /// Whether unselected faults are still active.
    pub(crate) others_stay: bool,
    /// Whether another fault still affects a requested peer.
    pub(crate) peer_stays: bool,
    /// Errors from reading namespaces or removing faults.
    pub(crate) failed: Vec<Error>,
    /// One for each namespace that had faults. Closing them waits until the kernel has freed the deleted rules.
    pub(crate) sockets: Vec<Nft>,
}

/// Heals the faults that `names` selects (see [`is_about`]), or all faults if it is empty. With `lenient`, skips
/// namespaces that this process has no permission to read. `wait` limits only the time that holders get to release
/// their faults.
pub(crate) fn heal(
    targets: impl Iterator<Item = Result<NetnsTarget>>,
    names: &[String],
    lenient: bool,
    wait: Duration,
) -> LocalHeal {
    let Survey { found, mut failed } = outlines(targets, lenient, None);
    // Healing everything does not require reading the peers.
    let all = if names.is_empty() { Vec::new() } else { found.iter().flat_map(with_peers).collect() };
    let selection = HealSelection::of(names, &all);
    let is_selected = |fault: &ActiveFault| names.is_empty() || selection.selected.contains(&fault.name);
    let companions = heal_companions(&found, is_selected, &mut failed);
    let (healed, failed) = heal_found(&found, failed, &is_selected, wait);
    let stays = |fault: &&ActiveFault| fault.is_active() && !is_selected(fault) && !companions.contains(&fault.name);
    let remaining: Vec<_> = all.iter().filter(stays).collect();
    let overlaps = |one: &ActiveFault, is_gone: &dyn Fn(&ActiveFault) -> bool| {
        all.iter().any(|gone| is_gone(gone) && meet(&one.peers, &gone.peers))
    };
    let left: Vec<_> =
        remaining.iter().filter(|one| overlaps(one, &is_selected) && !selection.is_shared(&one.name)).collect();
    let notes = left.iter().map(|fault| overlap_note(fault)).chain(selection.notes(&all)).collect();
    // Healing by fault name only has to remove that fault. Healing by peer has to make the peer reachable again.
    let by_peer = |fault: &ActiveFault| is_selected(fault) && !names.contains(&fault.name.to_string());
    let peer_stays = !selection.shared.is_empty() || left.iter().any(|one| overlaps(one, &by_peer));
    let others_stay = !remaining.is_empty();
    let sockets = found.into_iter().map(|one| one.nft).collect();
    LocalHeal { healed, notes, unknown: selection.unknown, others_stay, peer_stays, failed, sockets }
}

/// Finds the active faults whose name or any peer is in `names`, or all active faults if it is empty.
pub(crate) fn find_active(
    targets: impl Iterator<Item = Result<NetnsTarget>>,
    names: &[String],
) -> Vec<(NetnsSelector, ActiveFault)> {
    let Survey { found, .. } = outlines(targets, true, None);
    let is_selected = |fault: &ActiveFault| names.is_empty() || names.iter().any(|text| concerns(fault, text));
    let active = |one: &Surveyed| {
        let faults = with_peers(one).into_iter().filter(|fault| fault.is_active() && is_selected(fault));
        faults.map(|fault| (one.place.origin.clone(), fault)).collect::<Vec<_>>()
    };
    found.iter().flat_map(active).collect()
}

/// Lists the faults in each namespace without reading their peers. `deadline` limits the time for all namespaces.
pub(crate) fn outlines(
    mut places: impl Iterator<Item = Result<NetnsTarget>>,
    lenient: bool,
    deadline: Option<Instant>,
) -> Survey {
    let read_until = || deadline.into_iter().fold(Instant::now() + READ_TIMEOUT, Instant::min);
    Survey::by(&mut places, lenient, &read_until, &|_, nft| outline(nft))
}

/// Reads the faults' peers. Falls back to the outlines on error, so that the faults can still be healed by name.
fn with_peers(one: &Surveyed) -> Vec<ActiveFault> {
    let nft = Nft::open_until(&one.place.ns, Instant::now() + READ_TIMEOUT);
    nft.and_then(|nft| complete(&nft, one.faults.clone())).unwrap_or_else(|_| one.faults.clone())
}

/// The faults that the arguments of `heal` select.
struct HealSelection {
    selected: Vec<Name>,
    /// Arguments that match no fault.
    unknown: Vec<String>,
    /// Requested peers, each with the faults that stay active because they also cover other peers.
    shared: Vec<(String, BTreeSet<Name>)>,
}

impl HealSelection {
    fn of(arguments: &[String], all: &[ActiveFault]) -> Self {
        let mut selection = Self { selected: Vec::new(), unknown: Vec::new(), shared: Vec::new() };
        for text in arguments {
            let (selected, others): (Vec<_>, Vec<_>) = all.iter().partition(|fault| is_about(fault, text, arguments));
            let sharing = others.into_iter().filter(|fault| fault.is_active() && concerns(fault, text));
            // Deduplicate: all shares of a partition have the same name.
            let sharing: BTreeSet<_> = sharing.map(|fault| fault.name.clone()).collect();
            if !sharing.is_empty() {
                selection.shared.push((text.clone(), sharing));
            } else if selected.is_empty() {
                selection.unknown.push(text.clone());
            }
            selection.selected.extend(selected.into_iter().map(|fault| fault.name.clone()));
        }
        selection
    }

    fn is_shared(&self, name: &Name) -> bool {
        self.shared.iter().any(|(_, faults)| faults.contains(name))
    }

    /// Explains why the faults in `shared` were not healed.
    fn notes(&self, all: &[ActiveFault]) -> impl Iterator<Item = String> {
        self.shared.iter().map(|(text, names)| {
            let caveat = heal_caveat(all.iter().any(|fault| names.contains(&fault.name) && fault.owner.is_some()));
            let names = joined(names, " ");
            format!("{text} is not the only peer of {names}; run `playdead heal {names}` to heal all the peers{caveat}")
        })
    }
}

/// Whether `text` selects the fault: it is the fault's name, or it is a peer and `all` lists every named peer of the
/// fault. A partition is selected only by name, because it involves several nodes even if a share has one peer.
pub(crate) fn is_about(fault: &ActiveFault, text: &str, all: &[String]) -> bool {
    let is_among = |peer: &ResolvedPeer| all.iter().any(|text| peer_matches(peer, text));
    let covers_all_peers = || fault.peers.iter().filter(|peer| peer.is_named()).all(is_among);
    fault.name.to_string() == text || (!fault.is_share() && concerns(fault, text) && covers_all_peers())
}

/// Whether `text` is the fault's name or one of its peers.
pub(crate) fn concerns(fault: &ActiveFault, text: &str) -> bool {
    fault.name.to_string() == text || fault.peers.iter().any(|peer| peer_matches(peer, text))
}

/// False only if the fault name `text` certainly matches none of the peers. Names cannot contain `:` or `/`, so the only
/// address that one can spell is a plain IPv4 address.
pub(crate) fn may_be_peer(text: &str, peers: &[ResolvedPeer]) -> bool {
    let is_label = |peer: &ResolvedPeer| peer.label.is_some() && peer_matches(peer, text);
    text.parse::<Ipv4Addr>().is_ok() || peers.iter().any(is_label)
}

/// Whether `text` is the peer's name or address, with or without the port.
fn peer_matches(peer: &ResolvedPeer, text: &str) -> bool {
    let machine = ResolvedPeer { ports: None, label: None, ..peer.clone() };
    let is_port = |text: &str| {
        text.strip_prefix(':').and_then(|ports| ports.parse().ok()).is_some_and(|ports| peer.ports == Some(ports))
    };
    let is_label = |label: &String| {
        // A host name may end in a dot.
        let rest = text.strip_prefix(label).map(|rest| rest.strip_prefix('.').unwrap_or(rest));
        rest.is_some_and(|rest| rest.is_empty() || is_port(rest)) || (label == UNNAMED && is_port(text))
    };
    peer.label.as_ref().is_some_and(is_label)
        || [&machine, peer, &peer.whole()].iter().any(|one| one.to_string() == text)
}

/// Heals the companions of the selected faults, and returns their names. A held one is left to its fault's holder.
fn heal_companions(
    found: &[Surveyed],
    is_selected: impl Fn(&ActiveFault) -> bool,
    failed: &mut Vec<Error>,
) -> BTreeSet<Name> {
    let companions = companion::find(found, is_selected);
    let names: BTreeSet<_> = faults_of(&companions.found).map(|(_, fault)| fault.name.clone()).collect();
    let is_companion = |fault: &ActiveFault| names.contains(&fault.name);
    let sites = companions.found.iter().map(|one| Site {
        ns: &one.place.ns,
        nft: &one.nft,
        selection: Selection::Matching(&is_companion),
    });
    for (one, removed) in companions.found.iter().zip(remove(&sites.collect::<Vec<_>>())) {
        failed.extend(removed.failed.map(|error| error.context(in_place(&one.place.label))));
    }
    failed.extend(companions.failed);
    names
}

/// Removes unheld faults from all namespaces at the same time, then signals the holders of the rest. Returns the healed
/// faults with their namespace labels, and `failed` extended by any new errors.
fn heal_found(
    found: &[Surveyed],
    mut failed: Vec<Error>,
    is_selected: &(dyn Fn(&ActiveFault) -> bool + Sync),
    wait: Duration,
) -> (Vec<(String, Name)>, Vec<Error>) {
    let sites: Vec<_> = found
        .iter()
        .map(|one| Site { ns: &one.place.ns, nft: &one.nft, selection: Selection::Matching(is_selected) })
        .collect();
    let mut removed = remove(&sites);
    let mut signalled = Vec::new();
    // Signal all holders before waiting for any of them.
    for wait in [None, Some(wait)] {
        let until = wait.map(|wait| Instant::now() + wait);
        for (one, removed) in found.iter().zip(&mut removed).filter(|(_, removed)| removed.failed.is_none()) {
            match release_held(one, is_selected, &mut signalled, until) {
                Ok(Removed { faults, failed }) => {
                    removed.faults.extend(faults);
                    removed.failed = failed;
                }
                Err(error) => removed.failed = Some(error),
            }
        }
    }
    let mut healed = Vec::new();
    for (one, Removed { faults, failed: error }) in found.iter().zip(removed) {
        healed.extend(faults.into_iter().map(|fault| (one.place.label.clone(), fault.name)));
        failed.extend(error.map(|error| error.context(in_place(&one.place.label))));
    }
    (healed, failed)
}

/// Signals the holders of the selected faults. With a deadline, also waits for the release and returns the faults. A
/// holder that cannot be signalled does not keep the other faults from being healed.
fn release_held(
    one: &Surveyed,
    is_selected: &(dyn Fn(&ActiveFault) -> bool + Sync),
    signalled: &mut Vec<(Name, u32)>,
    deadline: Option<Instant>,
) -> Result<Removed> {
    let is_held = |fault: &ActiveFault| fault.owner.is_some() && is_selected(fault);
    let mut unreachable: BTreeMap<Name, Error> = BTreeMap::new();
    loop {
        let is_pending = |fault: &ActiveFault| is_held(fault) && !unreachable.contains_key(&fault.name);
        let mut left = outline(&one.nft)?;
        left.retain(is_pending);
        let Some(first) = left.first() else {
            let faults: Vec<_> = one.faults.iter().filter(|fault| is_pending(fault)).cloned().collect();
            remove_abandoned(one, &faults)?;
            return Ok(Removed { faults, failed: all_of(unreachable.into_values().collect()).err() });
        };
        for fault in &left {
            let holder = (fault.name.clone(), fault.owner.unwrap_or_default());
            if !signalled.contains(&holder) {
                match terminate_holder(&one.place, fault, holder.1) {
                    Ok(true) => signalled.push(holder),
                    Ok(false) => {}
                    Err(error) => drop(unreachable.insert(holder.0, error)),
                }
            }
        }
        let Some(deadline) = deadline else { return Ok(Removed::default()) };
        if Instant::now() > deadline {
            let name = &first.name;
            if signalled.iter().all(|(signalled, _)| signalled != name) {
                bail!(
                    "{name} is still active: the process holding it is not visible; stop that process from \
                     its own PID namespace"
                );
            }
            bail!("{name} is still active: the process holding it did not exit after SIGTERM; kill that process");
        }
        sleep(POLL_INTERVAL);
    }
}

/// Without owner tables, a holder that exits without healing leaves its faults active for the rest of their lease.
fn remove_abandoned(one: &Surveyed, released: &[ActiveFault]) -> Result<()> {
    if released.iter().all(|fault| fault.lease().is_none()) {
        return Ok(());
    }
    let is_released =
        |fault: &ActiveFault| released.iter().any(|old| old.name == fault.name && old.since() == fault.since());
    let removed = remove(&[Site { ns: &one.place.ns, nft: &one.nft, selection: Selection::Matching(&is_released) }]);
    all_of(removed.into_iter().filter_map(|removed| removed.failed).collect())
}
