//! Takes faults away, whoever made them, and says so only when the kernel shows them gone.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow, bail};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::active::{ActiveFault, Survey, Surveyed, complete, outline};
use super::injected::overlap_note;
use super::removal::{READING, Removed, Site, remove};
use super::target::{NetnsTarget, Selector};

use crate::fault::{Name, Target, meet};
use crate::linux::nft::Nft;
use crate::linux::process::{program, table_owner};

/// How often the kernel is asked whether a held fault is gone.
const PAUSE: Duration = Duration::from_millis(5);

/// What came of healing.
#[derive(Default)]
pub(crate) struct LocalHeal {
    /// What is gone, with its place.
    pub(crate) healed: Vec<(String, Name)>,
    /// What the user must know, a line each.
    pub(crate) notes: Vec<String>,
    /// Names and peers for which no fault was found.
    pub(crate) unknown: Vec<String>,
    /// Whether faults are left that were not meant.
    pub(crate) others_stay: bool,
    /// Whether a peer that was named stays broken, by another fault.
    pub(crate) peer_stays: bool,
    /// What could not be read or healed.
    pub(crate) failed: Vec<Error>,
}

/// Heals the faults of these names, or about these peers alone; with no names, all. `lenient`: namespaces that this process
/// may not look into are left out.
pub(crate) fn heal(
    targets: impl Iterator<Item = Result<NetnsTarget>>,
    names: &[String],
    lenient: bool,
    deadline: Instant,
) -> LocalHeal {
    let Survey { found, failed } = outlines(targets, lenient, deadline);
    // Who names none needs to know no more of them than their names.
    let all =
        if names.is_empty() { Vec::new() } else { found.iter().flat_map(|one| with_peers(one, deadline)).collect() };
    let choice = Choice::of(names, &all);
    let is_meant = |fault: &ActiveFault| names.is_empty() || choice.meant.contains(&fault.name);
    let (healed, failed) = heal_found(&found, failed, &is_meant, deadline);
    let stays: Vec<_> = all.iter().filter(|fault| fault.is_active() && !is_meant(fault)).collect();
    let meets = |one: &ActiveFault, is_gone: &dyn Fn(&ActiveFault) -> bool| {
        all.iter().any(|gone| is_gone(gone) && meet(&one.peers, &gone.peers))
    };
    let left: Vec<_> = stays.iter().filter(|one| meets(one, &is_meant) && !choice.is_shared(&one.name)).collect();
    let notes = left.iter().map(|fault| overlap_note(fault)).chain(choice.notes()).collect();
    // Who names a fault wants no more than that it is gone; who names a peer wants it back.
    let by_peer = |fault: &ActiveFault| is_meant(fault) && !names.contains(&fault.name.to_string());
    let peer_stays = !choice.shared.is_empty() || left.iter().any(|one| meets(one, &by_peer));
    let others_stay = !stays.is_empty();
    LocalHeal { healed, notes, unknown: choice.unknown, others_stay, peer_stays, failed }
}

/// The active faults of these names or about these peers, maybe among others; with no names, all.
pub(crate) fn find_active(
    targets: impl Iterator<Item = Result<NetnsTarget>>,
    names: &[String],
    deadline: Instant,
) -> Vec<(Selector, ActiveFault)> {
    let Survey { found, .. } = outlines(targets, true, deadline);
    let is_meant = |fault: &ActiveFault| names.is_empty() || names.iter().any(|text| concerns(fault, text));
    let active = |one: &Surveyed| {
        let faults = with_peers(one, deadline).into_iter().filter(|fault| fault.is_active() && is_meant(fault));
        faults.map(|fault| (one.place.origin.clone(), fault)).collect::<Vec<_>>()
    };
    found.iter().flat_map(active).collect()
}

/// Reads which faults there are, without their peers.
pub(crate) fn outlines(places: impl Iterator<Item = Result<NetnsTarget>>, lenient: bool, deadline: Instant) -> Survey {
    Survey::by(places, lenient, || deadline.min(Instant::now() + READING), |_, nft| outline(nft))
}

/// With their peers. A place that cannot be read so far is healed by the names of its faults.
fn with_peers(one: &Surveyed, deadline: Instant) -> Vec<ActiveFault> {
    let nft = Nft::open_until(&one.place.ns, deadline.min(Instant::now() + READING));
    nft.and_then(|nft| complete(&nft, one.faults.clone())).unwrap_or_else(|_| one.faults.clone())
}

/// What the names mean that were typed.
struct Choice {
    meant: Vec<Name>,
    /// Those that mean no fault.
    unknown: Vec<String>,
    /// Peers that stay broken by faults which are about others, too.
    shared: Vec<(String, BTreeSet<Name>)>,
}

impl Choice {
    fn of(typed: &[String], all: &[ActiveFault]) -> Self {
        let mut choice = Self { meant: Vec::new(), unknown: Vec::new(), shared: Vec::new() };
        for text in typed {
            let (meant, others): (Vec<_>, Vec<_>) = all.iter().partition(|fault| is_about(fault, text, typed));
            let among = others.into_iter().filter(|fault| fault.is_active() && concerns(fault, text));
            // A partition has one name in many places.
            let among: BTreeSet<_> = among.map(|fault| fault.name.clone()).collect();
            if !among.is_empty() {
                choice.shared.push((text.clone(), among));
            } else if meant.is_empty() {
                choice.unknown.push(text.clone());
            }
            choice.meant.extend(meant.into_iter().map(|fault| fault.name.clone()));
        }
        choice
    }

    fn is_shared(&self, name: &Name) -> bool {
        self.shared.iter().any(|(_, faults)| faults.contains(name))
    }

    /// What was not healed, and why.
    fn notes(&self) -> impl Iterator<Item = String> {
        self.shared.iter().map(|(text, faults)| {
            let faults: Vec<_> = faults.iter().map(ToString::to_string).collect();
            let faults = faults.join(" ");
            format!("{text} is one of several peers of {faults}: `heal {faults}` heals all of them")
        })
    }
}

/// Whether it has this name, or is about this peer and no others than `all` of these. A partition is about several nodes, also
/// where one of them is all that a share has.
pub(crate) fn is_about(fault: &ActiveFault, text: &str, all: &[String]) -> bool {
    let is_among = |peer: &Target| all.iter().any(|text| is_called(peer, text));
    let alone = || fault.peers.iter().filter(|peer| peer.is_named()).all(is_among);
    fault.name.to_string() == text || (!fault.meta.is_share() && concerns(fault, text) && alone())
}

/// Whether it has this name, or this peer is one of its own.
pub(crate) fn concerns(fault: &ActiveFault, text: &str) -> bool {
    fault.name.to_string() == text || fault.peers.iter().any(|peer| is_called(peer, text))
}

/// By its name or address, each with its port or without.
fn is_called(peer: &Target, text: &str) -> bool {
    let machine = Target { ports: None, label: None, ..peer.clone() };
    let label = peer.label.iter().flat_map(|label| {
        let port = peer.ports.map(|ports| format!("{label}:{ports}"));
        [Some(label.clone()), port].into_iter().flatten()
    });
    label.chain([machine.to_string(), peer.to_string(), peer.whole().to_string()]).any(|name| name == text)
}

/// Takes away what it can itself, in all places at the same moment, and has those let go who hold the rest. Gives where each
/// fault was, and adds what failed.
fn heal_found(
    found: &[Surveyed],
    mut failed: Vec<Error>,
    is_meant: &(dyn Fn(&ActiveFault) -> bool + Sync),
    deadline: Instant,
) -> (Vec<(String, Name)>, Vec<Error>) {
    let sites: Vec<_> =
        found.iter().map(|one| Site { ns: &one.place.ns, nft: &one.nft, is_meant: Box::new(is_meant) }).collect();
    let mut removed = remove(&sites);
    let mut asked = Vec::new();
    // All are asked before any is waited for.
    for until in [None, Some(deadline)] {
        for (one, removed) in found.iter().zip(&mut removed).filter(|(_, removed)| removed.failed.is_none()) {
            match have_let_go(one, is_meant, &mut asked, until) {
                Ok(held) => removed.faults.extend(held),
                Err(error) => removed.failed = Some(error),
            }
        }
    }
    let mut healed = Vec::new();
    for (one, Removed { faults, failed: error }) in found.iter().zip(removed) {
        healed.extend(faults.into_iter().map(|fault| (one.place.label.clone(), fault.name)));
        failed.extend(error.map(|error| error.context(format!("place {}", one.place.label))));
    }
    (healed, failed)
}

/// Asks those who hold faults to let go; with a deadline also waits until they have, and gives what they held.
fn have_let_go(
    one: &Surveyed,
    is_meant: &(dyn Fn(&ActiveFault) -> bool + Sync),
    asked: &mut Vec<(Name, u32)>,
    deadline: Option<Instant>,
) -> Result<Vec<ActiveFault>> {
    let is_held = |fault: &ActiveFault| fault.owner.is_some() && is_meant(fault);
    let was_held = one.faults.iter().filter(|fault| is_held(fault)).cloned().collect();
    loop {
        let mut left = outline(&one.nft)?;
        left.retain(is_held);
        let Some(first) = left.first() else { return Ok(was_held) };
        for fault in &left {
            let holder = (fault.name.clone(), fault.owner.unwrap_or_default());
            if !asked.contains(&holder) && ask(&one.place, fault, holder.1)? {
                asked.push(holder);
            }
        }
        let Some(deadline) = deadline else { return Ok(Vec::new()) };
        if Instant::now() > deadline {
            let name = &first.name;
            if asked.iter().all(|(asked, _)| asked != name) {
                bail!("{name} is still active: the process that holds it is not visible from here; end it where it is");
            }
            bail!("{name} is still active: the process that holds it does not let go; end it by hand");
        }
        sleep(PAUSE);
    }
}

/// Only the owner of a table can delete it, so the process is asked to let go. Gives whether it could be asked: it may
/// just be ending, or live in a process namespace that is not visible from here.
fn ask(place: &NetnsTarget, fault: &ActiveFault, owner: u32) -> Result<bool> {
    let Some(pid) = table_owner(&place.ns, owner)? else { return Ok(false) };
    if pid == process::id() {
        return Ok(true);
    }
    let program = program(pid).unwrap_or_default();
    if !is_playdead(&program) {
        let (name, program) = (&fault.name, program.display());
        bail!(
            "{name} is held by process {pid} ({program}), which is not playdead: end it, or have it let go, yourself"
        );
    }
    let pid = i32::try_from(pid).map_err(|_| anyhow!("{pid} is not a process id"))?;
    // One that was stopped (Ctrl-Z) hears of nothing before it goes on.
    for signal in [Signal::SIGTERM, Signal::SIGCONT] {
        match kill(Pid::from_raw(pid), signal) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(errno) => {
                return Err(errno).with_context(|| format!("cannot ask process {pid}, which holds it, to let go"));
            }
        }
    }
    Ok(true)
}

/// Whoever embeds the library has signals of its own. A running playdead whose file was replaced is `(deleted)`.
fn is_playdead(program: &Path) -> bool {
    let name = program.file_name().and_then(OsStr::to_str).unwrap_or_default();
    name.trim_end_matches(" (deleted)") == env!("CARGO_PKG_NAME") || process_file().is_some_and(|own| own == program)
}

fn process_file() -> Option<PathBuf> {
    program(process::id())
}
