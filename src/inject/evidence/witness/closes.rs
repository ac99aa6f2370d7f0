//! A connection that a fault has ended is a hit only once its program has noticed: by reading the FIN, by receiving the
//! error, or by closing the socket. That may happen after the heal.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anyhow::Result;

use super::holders::Holder;
use super::judge::Case;
use super::recording::Flow;
use crate::inject::evidence::verdict::{FaultEvidence, Witness};
use crate::linux::netlink::sockets::{Connection, TcpState};
use crate::linux::netns::NetNs;
use crate::linux::process;
use crate::linux::snapshot::Snapshot;

/// Ended connections that their programs have not noticed yet: for each process, its sockets by inode.
#[derive(Debug, Clone, Default)]
pub(crate) struct UnreadCloses(BTreeMap<Holder, BTreeMap<u32, Flow>>);

impl UnreadCloses {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::inject::evidence) fn extend(&mut self, more: Self) {
        for (holder, sockets) in more.0 {
            self.0.entry(holder).or_default().extend(sockets);
        }
    }

    /// Removes and returns all programs, whether they have noticed or not.
    pub(in crate::inject::evidence) fn take_all(&mut self) -> Vec<Witness> {
        std::mem::take(&mut self.0).keys().map(|holder| Witness::process(holder.pid, &holder.name)).collect()
    }

    /// Removes and returns the programs that have noticed by now.
    pub(in crate::inject::evidence) fn take_noticed(&mut self) -> Vec<Witness> {
        let noticed = self.0.extract_if(.., |holder, sockets| has_noticed_any(holder.pid, sockets));
        noticed.map(|(holder, _)| Witness::process(holder.pid, &holder.name)).collect()
    }
}

/// The programs that have noticed an ended connection, and the connections that playdead's callers may yet notice.
pub(super) fn judge(case: &Case) -> FaultEvidence {
    let mut evidence = FaultEvidence::default();
    let mut unread = UnreadCloses::default();
    for flow in case.ended_clients() {
        if case.was_closed_before(flow) || case.is_to_itself(flow) {
            continue;
        }
        if let Some((holder, inode)) = case.holder(flow).zip(case.inode(flow)) {
            unread.0.entry(holder.clone()).or_default().insert(inode, flow);
        } else {
            evidence.met_by.insert(case.witness(flow));
        }
    }

    evidence.met_by.extend(unread.take_noticed());
    unread.0.retain(|holder, _| holder.is_caller);
    evidence.unread_closes = unread;
    evidence
}

fn has_noticed_any(pid: u32, sockets: &BTreeMap<u32, Flow>) -> bool {
    let held: BTreeSet<_> = process::sockets(pid).into_iter().collect();
    if sockets.keys().any(|inode| !held.contains(inode)) {
        return true;
    }

    let listed = look_up(pid, sockets).unwrap_or_default();
    if listed.values().any(|socket| socket.state != TcpState::Established && !socket.has_unread_fin) {
        return true;
    }

    // The kernel does not list a connection that was reset or has timed out.
    let unlisted = sockets.keys().copied().filter(|inode| !listed.contains_key(inode)).collect();
    process::copies_from(vec![pid], &unlisted).any(|(_, socket)| process::has_delivered_end(&socket))
}

/// By inode.
fn look_up(pid: u32, sockets: &BTreeMap<u32, Flow>) -> Result<HashMap<u32, Connection>> {
    let ns = NetNs::of_pid(pid)?;
    let ends: Vec<_> = sockets.values().map(|flow| (flow.source, flow.destination)).collect();
    let found = Snapshot::of(&ns).look_up(&ends)?;
    Ok(found.into_iter().filter(|one| sockets.contains_key(&one.inode)).map(|one| (one.inode, one)).collect())
}
