//! The privileged half of a fault subcommand. It prints nothing, so that it can also run in a session.

use std::time::Duration;

use anyhow::{Context, Error, Result};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::cli::hold::Signals;
use crate::cli::shown::{self, HeldUntil};
use crate::cli::{flap, moment, out};
use crate::cluster::protocol::Reply;
use crate::cluster::{Cluster, suggest_container};
use crate::error::all_of;
use crate::fault::{FaultRequest, FlapSchedule, Kind, Partition, PartitionRequest};
use crate::inject::{Dropped, Packets, PlanOptions, Sockets};
use crate::ops::{self, DropReport, FaultHandle, FlapEvent, Place, Prepared, Targets};

/// What a command line asks to inject, and when.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Injection {
    pub(super) subject: Subject,
    pub(super) flap: Option<FlapSchedule>,
    /// How long the caller will hold the fault at most.
    pub(super) held_for: Option<Duration>,
    pub(super) at: Option<Timestamp>,
    pub(super) json: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", rename_all_fields = "kebab-case", deny_unknown_fields)]
pub(super) enum Subject {
    /// `request` does not serialize its own `allow_host_network`.
    Fault {
        request: FaultRequest,
        allow_host_network: bool,
        places: Vec<Place>,
        /// Chooses `a-follower`.
        #[serde(default)]
        seed: u64,
    },
    Partition(PartitionRequest),
}

impl Injection {
    pub(crate) fn places(&self) -> &[Place] {
        match &self.subject {
            Subject::Fault { places, .. } => places,
            Subject::Partition(_) => &[],
        }
    }

    /// Whether rules are written on another host.
    pub(super) fn is_remote(&self, cluster: &Cluster) -> bool {
        match &self.subject {
            Subject::Fault { places, .. } => places.iter().any(|place| place.is_remote(cluster)),
            Subject::Partition(_) => cluster.has_remote_nodes(),
        }
    }

    pub(crate) fn prepare(&self, cluster: &Cluster, dry_run: bool) -> Result<Prepared> {
        let sockets = &mut Sockets::default();
        match &self.subject {
            Subject::Fault { request, allow_host_network, places, seed } => {
                let request = FaultRequest { allow_host_network: *allow_host_network, ..request.clone() };
                let (request, places) = ops::resolve_subjects(cluster, &request, places, *seed)?;
                let targets = Targets::locate(cluster, &places, |place| place.open(cluster))?;
                ops::prepare_fault(cluster, targets, &request, PlanOptions { dry_run, flap: self.flap }, sockets)
                    .map_err(|error| suggest_container(error, &request))
            }
            Subject::Partition(request) => ops::prepare_partition(cluster, request, self.flap, sockets),
        }
    }

    /// Fails if the fault could not be injected now. Discards the plan, because connections and processes may change.
    pub(crate) fn check(&self, cluster: &Cluster) -> Result<()> {
        let prepared = self.prepare(cluster, false)?;
        // Remote nodes validate their rules while they prepare them.
        if prepared.is_remote() { Ok(()) } else { prepared.for_this_kernel()?.validate() }
    }

    /// Catches signals from just before the commit, so that none ends the process between a commit and its rollback.
    pub(in crate::cli) fn commit<'a>(
        &'a self,
        cluster: &'a Cluster,
        prepared: Prepared,
    ) -> Result<(Injected<'a>, Signals)> {
        let (partition, mut signals) = (prepared.partition.clone(), None);
        let handle = if let Some(start) = self.at {
            prepared.commit_at(start, || {
                moment::wait(start)?;
                signals = Some(Signals::catch()?);
                Ok(())
            })?
        } else {
            let signals = signals.insert(Signals::catch()?);
            prepared.commit(|| signals.was_terminated())?
        };
        let signals = signals.context("internal error: committed without signal handlers")?;
        Ok((Injected { injection: self, cluster, handle, partition }, signals))
    }
}

/// What to print once a fault is active.
#[derive(Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub(super) output: String,
    pub(super) notes: Vec<String>,
}

/// What is known about a fault once it is healed.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Ending {
    pub(super) name: String,
    /// The report of a flap, or the final JSON document of a slow fault. Empty for other faults.
    pub(super) output: String,
    pub(super) notes: Vec<String>,
    pub(super) packets: Packets,
    /// The packets that a slow fault has dropped.
    pub(super) dropped: Option<u64>,
    pub(super) early_ends: Vec<String>,
    /// See [`ops::HealedFault::was_lost`].
    pub(super) was_lost: bool,
    /// Whether a signal healed the fault before the command ended.
    pub(crate) is_interrupted: bool,
    pub(super) healing: Reply<()>,
}

impl Ending {
    pub(super) fn counts(&self) -> String {
        let dropped = self.dropped.map(|dropped| format!(", and dropped {dropped}")).unwrap_or_default();
        format!("{} matched {}{dropped}", self.name, self.packets)
    }
}

/// A fault that this process has committed.
pub(crate) struct Injected<'a> {
    injection: &'a Injection,
    cluster: &'a Cluster,
    handle: FaultHandle,
    partition: Option<Partition>,
}

impl Injected<'_> {
    pub(in crate::cli) fn announcement(&self, end: HeldUntil) -> Announcement {
        let (handle, partition, held_for) = (&self.handle, self.partition.as_ref(), self.injection.held_for);
        let output = match &self.injection.flap {
            Some(_) if self.injection.json => String::new(),
            Some(schedule) => flap::announcement(handle, schedule, end),
            None if self.injection.json => out::json(&shown::injected_document(handle, partition, held_for)),
            None => shown::injected_text(handle, partition, end, held_for),
        };
        Announcement { output, notes: handle.notes() }
    }

    /// Does nothing unless the fault flaps.
    pub(crate) fn start_flapping(&mut self, on_finish: impl Fn() + Send + 'static) -> Result<()> {
        self.handle.start_flapping(move |event| {
            if let FlapEvent::Finished { .. } = event {
                on_finish();
            }
        })
    }

    pub(crate) fn roll_back(self, cause: Error) -> Error {
        self.handle.roll_back(cause)
    }

    pub(crate) fn heal(self) -> Ending {
        let Self { injection, cluster, handle, .. } = self;
        let (name, subject) = (handle.name().to_owned(), flap::subject(&handle));
        // A local held fault that could not be healed ends with this process anyway.
        let errors_matter = handle.remote().is_some() || injection.flap.is_some();
        let is_slow = handle.faults().iter().any(|fault| matches!(fault.kind, Kind::Slow(_)));
        let healed = handle.heal(cluster);
        let mut document = None;
        let mut output = String::new();
        match healed.flap.zip(injection.flap) {
            Some((report, schedule)) if injection.json => document = Some(flap::document(&name, &report, &schedule)),
            Some((report, _)) => output = flap::text(&subject, &report),
            None => {}
        }
        if is_slow && injection.json {
            let document = document.get_or_insert_with(|| json!({ "format": out::FORMAT, "name": name }));
            document["matched"] = json!(healed.packets.map(|Packets { to, from }| json!({ "to": to, "from": from })));
            document["dropped"] = json!(healed.dropped.map(DropReport::from));
        }
        Ending {
            name,
            output: document.as_ref().map_or(output, out::json),
            dropped: healed.dropped.map(Dropped::total),
            notes: healed.notes,
            packets: healed.packets.unwrap_or_default(),
            early_ends: healed.early_ends,
            was_lost: healed.was_lost,
            is_interrupted: false,
            healing: Reply::new(if errors_matter { all_of(healed.errors) } else { Ok(()) }),
        }
    }
}
