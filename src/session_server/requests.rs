//! The `inject` and `partition` requests.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::target::parse_node;
use crate::cluster::{Cluster, OtherNames, add_node};
use crate::error::Usage;
use crate::fault::{
    FaultRequest, FlapSchedule, HitCheck, Lifetime, Name, Overrides, PartitionRequest, ProgramScope, time,
};
use crate::id::ProcessId;
use crate::inject::{NetnsTarget, PlanOptions, Sockets, apply_flap};
use crate::linux::process;
use crate::ops::{self, Executor, Injection, PrepareOptions, Prepared, Subject, Targets};

#[derive(Deserialize)]
#[serde(try_from = "Map<String, Value>")]
pub(super) struct Inject {
    request: FaultRequest,
    flap: Option<Flap>,
    pub(super) require_hits: Option<bool>,
}

/// `#[serde(flatten)]` would accept unknown fields.
impl TryFrom<Map<String, Value>> for Inject {
    type Error = serde_json::Error;

    fn try_from(mut fields: Map<String, Value>) -> Result<Self, Self::Error> {
        let flap = serde_json::from_value(fields.remove("flap").unwrap_or_default())?;
        fields.entry("peers").or_insert_with(|| Value::Array(Vec::new()));
        let scope = serde_json::from_value::<Option<String>>(fields.remove("scope").unwrap_or_default())?;
        let scope = scope.as_deref().map(parse_scope).transpose().map_err(serde::de::Error::custom)?;
        let require_hits = serde_json::from_value(fields.remove("require-hits").unwrap_or_default())?;
        let lifetime = lifetime_of(serde_json::from_value(fields.remove("for").unwrap_or_default())?);
        let request = FaultRequest { scope, lifetime, ..serde_json::from_value(fields.into())? }.with_default_ports();
        Ok(Self { request, flap, require_hits })
    }
}

/// The value of `for`.
#[derive(Deserialize)]
struct Lease(#[serde(with = "time::in_json::nonzero")] Duration);

fn lifetime_of(lease: Option<Lease>) -> Lifetime {
    lease.map_or(Lifetime::Held, |Lease(lease)| Lifetime::Lease(lease))
}

/// `process:PID` is the client itself. If it has not started the session, its PID may mean another process here.
fn parse_scope(text: &str) -> Result<ProgramScope, String> {
    match text.split_once(':') {
        Some(("pid" | "unit", _)) => ProgramScope::parse_running(text),
        Some(("process", pid)) => {
            let client = process::ancestors(ProcessId::own()).skip(1).find(|ancestor| ancestor.to_string() == pid);
            client.map(ProgramScope::Pid).ok_or_else(|| {
                format!(
                    "process {pid:?} did not start this session; the scope of a client needs a session on its own host"
                )
            })
        }
        _ => Err(format!("invalid scope {text:?}; use process:PID, pid:PID or unit:NAME")),
    }
}

impl Inject {
    pub(super) fn prepare(self, target: NetnsTarget, requires_hits: bool, sockets: &mut Sockets) -> Result<Prepared> {
        let Self { mut request, flap, .. } = self;
        let flap = flap.map(|flap| flap.schedule(&mut request.lifetime)).transpose()?;
        let hit_check = HitCheck::required_if(requires_hits);
        let options = PlanOptions { dry_run: false, flap, hit_check, allows_no_hits: !requires_hits };
        ops::prepare_fault(&Arc::new(Cluster::empty()), Targets::Local(vec![target]), &request, options, sockets)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub(super) struct Partition {
    groups: Vec<Vec<Value>>,
    name: Option<Name>,
    #[serde(rename = "for")]
    lifetime: Option<Lease>,
    flap: Option<Flap>,
    pub(super) require_hits: Option<bool>,
    #[serde(default)]
    one_way: bool,
    #[serde(default)]
    replace: bool,
    #[serde(default)]
    separate: bool,
    #[serde(default)]
    allow_lockout: bool,
    #[serde(default)]
    allow_host_network: bool,
}

impl Partition {
    pub(super) fn prepare(self, requires_hits: bool, sockets: &mut Sockets) -> Result<Prepared> {
        let hit_check = HitCheck::required_if(requires_hits);
        let options = PrepareOptions { hit_check, allows_no_hits: !requires_hits, ..PrepareOptions::default() };
        let Self {
            groups, name, lifetime, flap, one_way, replace, separate, allow_lockout, allow_host_network, ..
        } = self;
        let mut nodes = Vec::new();
        let mut add = |node| Ok(add_node(&mut nodes, parse_node(node)?, None));
        let groups =
            groups.into_iter().map(|group| group.into_iter().map(&mut add).collect()).collect::<Result<_>>()?;
        let overrides = Overrides { replace, allow_lockout, allow_host_network };
        let mut lifetime = lifetime_of(lifetime);
        let flap = flap.map(|flap| flap.schedule(&mut lifetime)).transpose()?;
        let request =
            PartitionRequest { one_way, name, lifetime, overrides, separate, ..PartitionRequest::of_groups(groups) };
        let executor = Executor::direct(Arc::new(Cluster::new(nodes, OtherNames::Rejected)));
        executor.prepare(&Injection { subject: Subject::Partition(request), flap }, options, sockets)
    }
}

/// The options of `playdead flap`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object such as {\"up\":\"1s\",\"down\":\"500ms\"}")]
struct Flap {
    #[serde(with = "time::in_json::nonzero")]
    up: Duration,
    #[serde(with = "time::in_json::nonzero")]
    down: Duration,
    jitter: Option<u8>,
    #[serde(alias = "cycles")]
    count: Option<u64>,
    seed: Option<u64>,
}

impl Flap {
    fn schedule(self, lifetime: &mut Lifetime) -> Result<FlapSchedule> {
        let Self { up, down, jitter, count, seed } = self;
        ensure!(seed.is_none() || jitter.is_some(), Usage("the seed of a flap has no effect without jitter".into()));
        let seed = seed.unwrap_or_else(|| fastrand::u32(..).into());
        apply_flap(FlapSchedule { up, down, jitter: jitter.unwrap_or(0), seed, cycles: count, total: None }, lifetime)
    }
}
