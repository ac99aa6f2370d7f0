//! Injects and heals the faults of a round, in this process or through a privileged one.

use std::time::Instant;

use anyhow::Result;

use super::verdict::FaultOutcome;
use crate::fault::Name;
use crate::inject::{Packets, Sockets};
use crate::record::Event;
use crate::scenario::drill::FaultHolder;
use crate::scenario::request::{FaultStep, Injection};
use crate::scenario::runner::Runner;

pub(super) trait Injector {
    /// Replaces the previous fault, if any. Returns a time before the commit, so that no delay is underestimated.
    fn inject(&mut self, step: &FaultStep, title: &str) -> Result<Instant>;
    /// Does nothing if no fault is active.
    fn heal(&mut self) -> Result<()>;
    /// Only the packets of the first fault count, because a client need not use its old connections after a reboot.
    fn hits(&self) -> FaultOutcome;
}

pub(super) fn new<'a>(runner: &'a Runner<'a>, sockets: &'a mut Sockets) -> Box<dyn Injector + 'a> {
    match &runner.context.holder {
        Some(holder) => Box::new(Delegated { runner, holder: &**holder, active: None, counts: Vec::new() }),
        None => Box::new(Direct { runner, sockets }),
    }
}

struct Direct<'a> {
    runner: &'a Runner<'a>,
    sockets: &'a mut Sockets,
}

impl Injector for Direct<'_> {
    fn inject(&mut self, fault: &FaultStep, title: &str) -> Result<Instant> {
        let Runner { context, record, faults, step, .. } = self.runner;
        let prepared = context.prepare(&Injection::Fault(fault.clone()), false, self.sockets)?;
        let events = context.fault_events(&prepared, step, title, record)?;
        let before = Instant::now();
        faults.commit(step, prepared, events).map(|()| before)
    }

    fn heal(&mut self) -> Result<()> {
        self.runner.faults.heal(|_| true)
    }

    fn hits(&self) -> FaultOutcome {
        let (packets, early_ends) = self.runner.faults.outcome(&self.runner.step);
        FaultOutcome { packets: packets.unwrap_or_default(), early_ends }
    }
}

struct Delegated<'a> {
    runner: &'a Runner<'a>,
    holder: &'a dyn FaultHolder,
    active: Option<Name>,
    /// The final count of each fault that has ended.
    counts: Vec<Option<Packets>>,
}

impl Delegated<'_> {
    fn end_active(&mut self, count: impl FnOnce(&dyn FaultHolder, &Name) -> Result<Option<Packets>>) -> Result<()> {
        let Some(name) = self.active.take() else { return Ok(()) };
        let packets = count(self.holder, &name)?;
        self.runner.record.add(Event::Healed { name: name.to_string(), packets: packets.map(Into::into) });
        self.counts.push(packets);
        Ok(())
    }
}

impl Injector for Delegated<'_> {
    fn inject(&mut self, fault: &FaultStep, title: &str) -> Result<Instant> {
        let (Runner { context, record, .. }, mut request) = (self.runner, fault.request.clone());
        request.peers = context.cluster.substitute_nodes(&request.peers, &[])?.into();
        request.except = context.cluster.substitute_nodes(&request.except, &[])?;
        self.end_active(|holder, name| holder.packets(name))?;
        let before = Instant::now();
        let (name, warnings) = self.holder.inject(&request)?;
        let (text, nodes, rules, faults) = (title.to_owned(), Vec::new(), Vec::new(), Vec::new());
        record.add(Event::Fault { name: name.to_string(), text, nodes, rules, faults });
        for text in warnings {
            record.add(Event::Note { text });
        }
        self.active = Some(name);
        Ok(before)
    }

    fn heal(&mut self) -> Result<()> {
        self.end_active(|holder, name| holder.heal(name))
    }

    fn hits(&self) -> FaultOutcome {
        let removed = self.counts.contains(&None).then(|| "another process removed the rules".to_owned());
        FaultOutcome {
            packets: self.counts.first().copied().flatten().unwrap_or_default(),
            early_ends: Vec::from_iter(removed),
        }
    }
}
