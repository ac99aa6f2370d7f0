//! Remembers which members the service uses. A lease may be renewed less often than one warm-up lasts, so this spans
//! the rounds.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::drill::lab::Etcd;
use crate::drill::service::Log;
use crate::record::MemberRoles;

pub(super) struct Usage {
    /// When each member last sent data, according to the earlier logs.
    last_uses: BTreeMap<String, Instant>,
    /// When each member last returned from a failure. The service may have left it since any earlier use.
    returns: BTreeMap<String, Instant>,
    /// The latest return, or the start.
    last_change: Instant,
}

impl Usage {
    pub(super) fn new() -> Self {
        Self { last_uses: BTreeMap::new(), returns: BTreeMap::new(), last_change: Instant::now() }
    }

    pub(super) fn forget_before(&mut self, members: &[String], time: Instant) {
        self.returns.extend(members.iter().map(|member| (member.clone(), time)));
        self.last_change = time;
    }

    pub(super) fn remember(&mut self, etcd: &Etcd, log: &Log) {
        for (endpoint, at) in log.sockets.last_uses() {
            if let Some(member) = etcd.name_at(endpoint) {
                self.note_use(member.to_owned(), log.start + at);
            }
        }
    }

    fn note_use(&mut self, member: String, time: Instant) {
        let last = self.last_uses.entry(member).or_insert(time);
        *last = time.max(*last);
    }

    /// Whether the service has had this long to use a member since the last change.
    pub(super) fn has_observed_for(&self, time: Duration) -> bool {
        self.last_change.elapsed() > time
    }

    /// The round without a fault is too short to show that a connection is idle.
    pub(super) fn assume_connections_are_used(&mut self, etcd: &Etcd, log: &Log) {
        for member in connected(etcd, log) {
            self.note_use(member, self.last_change + Duration::from_millis(1));
        }
    }

    /// The members that have sent data within `window`, or else those that the service is connected to. Those with a
    /// stream after `since` come first, and then the most recently used.
    pub(super) fn members(&mut self, etcd: &Etcd, log: &Log, since: Duration, window: Duration) -> MemberRoles {
        self.remember(etcd, log);
        let sources = log.sockets.stream_sources(since);
        let mut watched: Vec<_> = sources.into_iter().filter_map(|source| etcd.name_at(source)).collect();
        watched.dedup();

        let mut used: Vec<_> = self.last_uses.iter().collect();
        used.retain(|(member, last)| last.elapsed() <= window && self.returns.get(*member) < Some(*last));
        used.sort_by_key(|(member, last)| (!watched.contains(&member.as_str()), Reverse(**last)));
        let used: Vec<_> = used.into_iter().map(|(member, _)| member.clone()).collect();
        let members_in_use = if used.is_empty() { connected(etcd, log) } else { used };
        let mut idle_members = connected(etcd, log);
        idle_members.retain(|member| !members_in_use.contains(member));
        MemberRoles {
            members_in_use,
            idle_members,
            watched_members: watched.into_iter().map(str::to_owned).collect(),
            ..MemberRoles::default()
        }
    }
}

pub(super) fn connected(etcd: &Etcd, log: &Log) -> Vec<String> {
    let endpoints = log.sockets.connected_peers();
    let mut members = etcd.names();
    members.retain(|member| endpoints.iter().any(|endpoint| etcd.name_at(*endpoint) == Some(member)));
    members
}
