//! Revokes leases, compacts and restores. Each destroys data, so a [`History`] exists only for the private cluster.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context, Result};
use derive_more::Display;
use serde_json::{Value, json};

use super::{ETCDCTL_ENDPOINTS, Etcd};
use crate::cluster::EtcdMember;
use crate::lab::Backup;

/// `playdead`, in base64. Writing it advances the revision.
const FILLER_KEY: &str = "cGxheWRlYWQ=";
/// A zero byte, in base64. As both ends of a range, it selects every key.
const ALL_KEYS: &str = "AA==";
/// The writes after a restore must not bring the revision back to one that the service has seen.
const LOST_REVISIONS: usize = 500;

#[derive(PartialEq, Eq, Display)]
pub(crate) enum LeaseId {
    #[display("{_0:016x}")]
    V3(i64),
    /// The path of a key with a TTL.
    V2(String),
}

pub(crate) struct GrantedLease {
    pub(crate) id: LeaseId,
    pub(crate) ttl: Duration,
    pub(crate) has_keys: bool,
}

pub(crate) struct History<'a> {
    etcd: &'a Etcd,
    lab: &'a str,
}

impl<'a> History<'a> {
    pub(crate) fn of(etcd: &'a Etcd) -> Result<Self> {
        let lab = etcd.lab().context("this round destroys data, so it runs only in the private cluster")?;
        Ok(Self { etcd, lab: lab.name() })
    }

    pub(crate) fn leases(&self) -> Result<Vec<GrantedLease>> {
        let list = self.request("/v3/lease/leases", &json!({}))?;
        let mut leases = Vec::new();
        for entry in list["leases"].as_array().into_iter().flatten() {
            leases.extend(self.lease(number(&entry["ID"]).context("a lease has no ID")?)?);
        }
        if self.etcd.has_v2_client() {
            for key in self.on_any_member(|member| member.expiring_v2_keys())? {
                leases.push(GrantedLease { id: LeaseId::V2(key.path), ttl: key.time_left, has_keys: true });
            }
        }
        Ok(leases)
    }

    /// `None` if the lease has ended.
    fn lease(&self, id: i64) -> Result<Option<GrantedLease>> {
        let reply = self.request("/v3/lease/timetolive", &json!({ "ID": id.to_string(), "keys": true }))?;
        let Some(seconds) = number(&reply["grantedTTL"]) else { return Ok(None) };
        let ttl = Duration::from_secs(seconds.unsigned_abs());
        Ok(Some(GrantedLease { id: LeaseId::V3(id), ttl, has_keys: reply["keys"].is_array() }))
    }

    pub(crate) fn revoke(&self, id: &LeaseId) -> Result<()> {
        let id = match id {
            LeaseId::V3(id) => *id,
            LeaseId::V2(path) => return self.on_any_member(|member| member.delete_v2_key(path)),
        };
        match self.request("/v3/lease/revoke", &json!({ "ID": id.to_string() })) {
            Err(error) if self.lease(id)?.is_some() => Err(error.context("cannot revoke a lease")),
            _ => Ok(()),
        }
    }

    /// A watch can still start at the compacted revision, so this must be later than the service's next one.
    pub(crate) fn compact(&self) -> Result<()> {
        if self.etcd.has_v2_client() {
            self.on_any_member(|member| member.overflow_v2_history()).context("cannot write to the v2 API")?;
        }
        let revision = self.advance(2)?;
        match self.request("/v3/kv/compaction", &json!({ "revision": revision })) {
            // An attempt that has timed out may have succeeded.
            Err(error) if !error.to_string().contains("has been compacted") => Err(error.context("cannot compact")),
            _ => Ok(()),
        }
    }

    /// A restarted member replays its WAL from the last write on, which brings back the tokens of all later logins. In
    /// production, other clients keep writing.
    pub(crate) fn flush_logins(&self) -> Result<()> {
        self.advance(2).map(drop)
    }

    pub(crate) fn backup(&self) -> Result<Backup> {
        Backup::of(self.lab)
    }

    /// Also writes the revisions that a restore will lose.
    pub(crate) fn save_snapshot(&self) -> Result<()> {
        let mut environment = self.etcd.environment();
        environment.insert(ETCDCTL_ENDPOINTS.into(), self.etcd.endpoints_without(&self.etcd.names()[1..]));
        self.backup()?.save(&environment)?;
        self.advance(LOST_REVISIONS).map(drop)
    }

    pub(crate) fn revision(&self) -> Result<i64> {
        self.header_number("revision")
    }

    /// The events that all members have sent to watches since their start.
    pub(crate) fn count_events(&self) -> Result<u64> {
        let mut events = 0;
        for name in self.etcd.names() {
            events += self.etcd.member(&name)?.watches()?.events;
        }
        Ok(events)
    }

    pub(crate) fn raft_term(&self) -> Result<i64> {
        self.header_number("raft_term")
    }

    fn header_number(&self, field: &str) -> Result<i64> {
        let reply = self.request("/v3/kv/range", &json!({ "key": FILLER_KEY }))?;
        number(&reply["header"][field]).with_context(|| format!("a reply has no {field}"))
    }

    /// Whether a key that was written in these revisions has another value now.
    pub(crate) fn is_overwritten(&self, revisions: &RangeInclusive<i64>) -> Result<bool> {
        let query = json!({
            "key": ALL_KEYS,
            "range_end": ALL_KEYS,
            "min_mod_revision": revisions.start(),
            "revision": revisions.end(),
        });
        for written in self.request("/v3/kv/range", &query)?["kvs"].as_array().into_iter().flatten() {
            let current = self.request("/v3/kv/range", &json!({ "key": written["key"] }))?;
            if current["kvs"][0]["value"] != written["value"] {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Leaves no key behind. Returns the new revision.
    fn advance(&self, revisions: usize) -> Result<Value> {
        let key = json!({ "key": FILLER_KEY });
        for _ in 1..revisions {
            self.request("/v3/kv/put", &key)?;
        }
        Ok(self.request("/v3/kv/deleterange", &key)?["header"]["revision"].take())
    }

    fn request(&self, path: &str, body: &Value) -> Result<Value> {
        self.on_any_member(|member| member.post(path, body))
    }

    /// Tries each member, because a request can time out on a busy machine.
    fn on_any_member<T>(&self, send: impl Fn(EtcdMember) -> Result<T>) -> Result<T> {
        let mut last_error = None;
        for name in self.etcd.names() {
            match send(self.etcd.member(&name)?) {
                Ok(reply) => return Ok(reply),
                Err(error) => last_error = Some(error),
            }
        }
        Err(last_error.context("the private cluster has no members")?)
    }
}

/// The gateway writes 64-bit numbers as strings, and omits zeros. A client may choose a negative lease ID.
fn number(value: &Value) -> Option<i64> {
    value.as_str()?.parse().ok()
}
