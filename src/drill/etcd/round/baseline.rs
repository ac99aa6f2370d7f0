//! Starts the service and its checks, and observes them without a fault.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};

use super::{MAX_ATTEMPTS, State};
use crate::drill::etcd::EtcdOptions;
use crate::drill::lab::History;
use crate::drill::service::{Check, Client, Messages, Overlap, WatchedService};
use crate::drill::stage::{Execution, RoundContext};
use crate::error;
use crate::fault::Kind;
use crate::record::outcome::CheckKind;
use crate::record::{EtcdRound, RoundReport};

/// For how long the round without a fault observes the working service.
pub(super) const BASELINE: Duration = Duration::from_secs(5);
/// The revision of a cluster in which no key has been written.
const EMPTY_REVISION: i64 = 1;

impl State<'_> {
    pub(super) fn start_client(&self, context: &RoundContext) -> Result<Client> {
        let setup = context.setup;
        let options = &setup.options;
        let service = context.prepare_service(options)?;
        let faults = context.resolve(options.on_targets(options.fault(Kind::DeadHost)))?;
        let mut client = context.create_client(options, options.judge, service, faults)?;
        client.log().messages = Some(Messages::default());

        let limit = options.limits.notice;
        if let Some(requests) = &mut client.requests {
            requests.overlap = Overlap::StopAfter(limit);
        }
        let EtcdOptions { always, when_alone, .. } = self.options;
        client.always = always.as_ref().map(|command| Check::new(CheckKind::Always, command, limit));
        client.when_alone = when_alone.as_ref().map(|command| Check::new(CheckKind::WhenAlone, command, limit));

        let endpoints = Vec::from_iter(self.etcd.endpoints_of(&self.etcd.names()));
        if options.request.scope.is_none() && !client.include_targets(&endpoints)? {
            let text = "the target shares its network with playdead or a member; name the service with --scope pid:PID";
            bail!(error::Usage(text.into()));
        }
        client.watched = WatchedService::find(&setup.executor.cluster, options)?;
        Ok(client)
    }

    /// Leaves the runs of `--always` so far unjudged.
    pub(super) fn forgive_always(&mut self, client: &Client) {
        self.judged_runs = client.always.as_ref().map_or(0, |always| always.runs.len());
    }

    pub(super) fn without_fault(&mut self, mut execution: Execution) -> Result<RoundReport> {
        let mut report = self.observe(&mut execution).map_err(|error| execution.explain(error));
        // A script that discards its errors hides that its flags conflict with the variables.
        if let Err(first) = &report
            && !execution.context.cancel.is_cancelled()
            && !error::is_of::<error::Missing>(first)
            && execution.client.withdraw_tls_variables()
        {
            execution.phase("trying again without ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY");
            execution.client.start_over()?;
            report = self
                .observe(&mut execution)
                .map_err(|second| anyhow!("{first:#}; without the TLS variables: {second:#}"));
        }
        execution.client.startup = None;

        let trace = execution.client.log().trace.clone();
        execution.record(&trace);
        report
    }

    fn set_up(&mut self, execution: &mut Execution) -> Result<()> {
        let options = execution.options;
        let Some(command) = &options.setup else { return Ok(()) };
        execution.phase("running --setup");
        execution.client.set_up(command, options.limits.timeout, execution.context.cancel)?;
        if let Ok(history) = History::of(self.etcd) {
            self.setup_leases = history.leases()?.into_iter().map(|lease| lease.id).collect();
            self.has_setup_keys = history.revision()? > EMPTY_REVISION;
        }
        Ok(())
    }

    fn observe(&mut self, execution: &mut Execution) -> Result<RoundReport> {
        self.set_up(execution)?;
        if !self.etcd.is_private() && execution.options.command.is_some() {
            self.count_foreign_watches(execution.context.cancel)?;
        }
        execution.client.start_new_log();

        execution.phase(if execution.options.command.is_some() { "starting the service" } else { "sending requests" });
        let length = BASELINE.min(execution.options.down);
        let mut attempt = 1;
        let (baseline, report) = loop {
            match execution.without_fault(length) {
                Err(_) if attempt < MAX_ATTEMPTS && execution.has_stray_error() => attempt += 1,
                result => break result?,
            }
            execution.phase("the service had an error; starting the round again");
            execution.client.start_new_log();
        };
        execution.client.log().accepts_redirects = baseline.has_redirects;
        execution.client.log().judge = Some(baseline.judge);
        self.pace = baseline.pace;
        execution.start_always()?;
        self.forgive_always(execution.client);

        let log = execution.client.log();
        let since = log.sockets.last_sample().saturating_sub(length);
        self.usual_resources = log.resources.since(since);
        self.usage.forget_before(&self.etcd.names(), log.start + since);
        let roles = self.usage.members(self.etcd, &log, since, length);
        self.usage.assume_connections_are_used(self.etcd, &log);
        if !self.etcd.is_private() {
            self.count_own_watches(&log, since);
        }
        Ok(RoundReport { etcd: Some(EtcdRound { roles, ..EtcdRound::default() }), ..report })
    }
}

impl Execution<'_> {
    /// Whether the service is still running and has had errors as well as successes.
    fn has_stray_error(&self) -> bool {
        let log = self.client.log();
        let (successes, errors) = log.trace.counts();
        successes > errors && errors > 0 && log.last_exit.is_none() && !self.context.cancel.is_cancelled()
    }

    /// Starts `--always`, and waits for its first success.
    fn start_always(&mut self) -> Result<()> {
        let start = Instant::now();
        let Some(always) = &mut self.client.always else { return Ok(()) };
        always.start_at(start);

        let timeout = self.options.limits.timeout;
        let last_run = |client: &Client| Some(client.always.as_ref()?.runs.last()?.failure.clone());
        self.wait_for_client(|client| {
            last_run(client).is_some_and(|failure| failure.is_none() || start.elapsed() > timeout)
        })?;
        match last_run(self.client).flatten() {
            Some(failure) => bail!("--always fails without a fault: {failure}"),
            None => Ok(()),
        }
    }

    /// Like [`wait`](Self::wait), for a condition on more than the log.
    pub(super) fn wait_for_client(&mut self, mut is_over: impl FnMut(&Client) -> bool) -> Result<()> {
        loop {
            self.catch_up()?;
            if is_over(self.client) {
                return Ok(());
            }
            self.sleep_until_next_poll()?;
        }
    }
}
