//! The steps that the rounds with one copy and with two share.
//!
//! A remote host or a node's command can take seconds, so each step runs on its own thread while drill keeps observing.

use std::thread;
use std::time::Instant;

use anyhow::{Context, Result};

use super::context::RoundContext;
use crate::cleanup::verb::Verb;
use crate::drill::lab::Etcd;
use crate::fault::FlapSchedule;
use crate::inject::Sockets;
use crate::linux::thread::start_in;
use crate::ops::{Prepared, Subject};
use crate::recorded_run::apply_to_nodes;

pub(crate) trait Steps<'a> {
    fn context(&self) -> &'a RoundContext<'a>;

    /// Keeps the service running and observed.
    fn poll_until(&mut self, is_over: impl FnMut() -> bool) -> Result<()>;

    fn while_polling<T: Send>(&mut self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        thread::scope(|scope| {
            let worker = start_in(scope, work)?;
            let polled = self.poll_until(|| worker.is_finished());
            let result = worker.join().ok().context("a thread panicked")?;
            polled.and(result)
        })
    }

    fn prepare_rules(&mut self, subject: Subject, flap: Option<FlapSchedule>) -> Result<Prepared> {
        let setup = self.context().setup;
        self.while_polling(|| setup.prepare(subject, flap, false, &mut Sockets::default()))
    }

    /// Returns when the kernel confirmed the commit.
    fn commit_rules(&mut self, title: &str, rules: Prepared) -> Result<Instant> {
        let RoundContext { faults, step, .. } = self.context();
        self.while_polling(|| faults.commit(step, title, rules))
    }

    fn remove_rules(&mut self) -> Result<()> {
        let context = self.context();
        self.while_polling(|| context.heal())
    }

    /// The user's members are restored even if drill is killed.
    fn apply_to_members(&mut self, etcd: &Etcd, verb: Verb, members: &[String]) -> Result<()> {
        let &RoundContext { guard, record, cancel, .. } = self.context();
        if !etcd.is_private()
            && let Some(undo) = verb.undone_by()
        {
            for action in etcd.actions(undo, members)? {
                guard.add(action)?;
            }
        }
        let actions = etcd.actions(verb, members)?;
        self.while_polling(|| apply_to_nodes(verb, members, &actions, guard, record, cancel))
    }
}
