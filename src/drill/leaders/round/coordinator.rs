//! The steps on what holds the lock: the members of a private etcd cluster, or the user's own server.

use anyhow::{Result, bail};

use super::PairRound;
use crate::cleanup::verb::Verb;
use crate::cluster::{Snapshot, poll_health};
use crate::drill::lab::{Etcd, History};
use crate::drill::service::{Log, SHARED_SUBDIRECTORY, Server, ServerOptions};
use crate::drill::stage::{RoundContext, Steps};
use crate::fault::PeerSpec;

/// What a round's lab has. etcd is already running, but the server is not.
#[derive(Clone, Copy)]
pub(crate) enum LabCoordinator<'a> {
    Etcd(&'a Etcd),
    Server(&'a ServerOptions),
}

pub(super) enum RunningCoordinator<'a> {
    Etcd(&'a Etcd),
    Server(Box<Server>),
}

impl<'a> LabCoordinator<'a> {
    /// The server writes to the transcript of `round_log`.
    pub(super) fn prepare(self, context: &RoundContext, round_log: &Log) -> Result<RunningCoordinator<'a>> {
        match self {
            Self::Etcd(etcd) => Ok(RunningCoordinator::Etcd(etcd)),
            Self::Server(options) => {
                let shared = context.setup.work_of(SHARED_SUBDIRECTORY);
                let log = round_log.for_copy("server");
                Ok(RunningCoordinator::Server(Box::new(Server::prepare(
                    options,
                    context.setup,
                    shared,
                    context.guard,
                    log,
                )?)))
            }
        }
    }
}

impl<'a> RunningCoordinator<'a> {
    /// For the steps that only the rounds of `--etcd` have.
    pub(super) fn etcd(&self) -> Result<&'a Etcd> {
        let Self::Etcd(etcd) = self else { bail!("this step needs --etcd") };
        Ok(etcd)
    }

    /// The ports that the copies connect to.
    pub(super) fn endpoints(&self) -> Vec<PeerSpec> {
        match self {
            Self::Etcd(etcd) => etcd.peers_of(&etcd.names()),
            Self::Server(server) => server.endpoints(),
        }
    }

    /// Fails if the server has died unasked.
    pub(super) fn poll(&mut self) -> Result<()> {
        if let Self::Server(server) = self { server.poll() } else { Ok(()) }
    }

    fn is_server_starting(&self) -> bool {
        matches!(self, Self::Server(server) if !server.is_up())
    }
}

impl PairRound<'_> {
    pub(super) fn kill_coordinator(&mut self) -> Result<()> {
        match &mut self.coordinator {
            &mut RunningCoordinator::Etcd(etcd) => {
                if etcd.is_lab_with_auth() {
                    let history = History::of(etcd)?;
                    self.while_polling(|| history.flush_logins())?;
                }
                self.journal.begin_fault();
                self.apply_to_members(etcd, Verb::Kill, &etcd.names())?;
            }
            RunningCoordinator::Server(server) => {
                self.journal.begin_fault();
                server.kill()?;
                self.context.record_server_action(Verb::Kill);
            }
        }
        self.phase(&format!("{} is down", self.options.coordinator));
        Ok(())
    }

    pub(super) fn start_coordinator(&mut self) -> Result<()> {
        match &mut self.coordinator {
            &mut RunningCoordinator::Etcd(etcd) => {
                self.apply_to_members(etcd, Verb::Start, &etcd.names())?;
                self.await_cluster(|snapshot| snapshot.leader().is_some())?;
            }
            RunningCoordinator::Server(server) => {
                server.start()?;
                while self.coordinator.is_server_starting() {
                    self.poll()?;
                }
                self.context.record_server_action(Verb::Start);
            }
        }
        self.journal.lock().restarted = Some(self.journal.now());
        Ok(())
    }

    /// Records the state of etcd if it does not become as `is_wanted` requires. Each poll checks the server.
    pub(super) fn await_cluster(&mut self, is_wanted: fn(&Snapshot) -> bool) -> Result<()> {
        let RunningCoordinator::Etcd(etcd) = self.coordinator else { return Ok(()) };
        let timeout = self.context.setup.options.limits.timeout;
        let cancel = self.context.cancel;
        let is_over = |snapshot: &Snapshot| is_wanted(snapshot) || cancel.is_cancelled();
        let snapshot = self.while_polling(|| poll_health(timeout, || etcd.check_health(), is_over))?;
        if !is_wanted(&snapshot) {
            self.journal.lock().unhealthy_cluster = Some(snapshot.summary());
        }
        Ok(())
    }
}
