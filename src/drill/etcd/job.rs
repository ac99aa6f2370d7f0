//! One job of `--etcd`: its lab, its round without a fault, and its share of the other rounds.
//!
//! It must stay on one thread, whose ID names the cgroup of its service.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::Duration;

use anyhow::{Error, Result, anyhow};

use super::EtcdDrill;
use super::census::{CensusLog, take_censuses};
use super::health::{HealthLog, watch_health};
use super::round::EtcdRounds;
use super::split::{MAX_TURNS, Round, split_rounds};
use crate::cleanup::cancel::CancelToken;
use crate::drill::lab::Etcd;
use crate::drill::options::{BASELINE_KIND, NO_FAULT};
use crate::drill::service::Setup;
use crate::drill::stage::{Job, RoundEnd, Step, StepEnd};
use crate::error::{Missing, Usage, is_of};
use crate::fault::joined;
use crate::linux::thread::{lock, start_in};
use crate::record::outcome::Outcome;
use crate::record::{EtcdRound, RoundReport};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const SHARED_FILES_ADVICE: &str = "several copies of the service run at once; if they share a fixed path, move it into \
     $PLAYDEAD_WORK, or use --jobs 1";

/// Dropping it removes its private cluster, but not its work directory.
pub(super) struct Lab {
    pub(super) etcd: Arc<Etcd>,
    pub(super) setup: Setup,
}

/// What the jobs of one pass share.
pub(super) struct Pass<'a> {
    drill: &'a EtcdDrill,
    rounds: &'a [Round],
    /// Set by the first job that has seen how many members the service uses.
    shares: OnceLock<Vec<Vec<Round>>>,
    /// How each round has ended.
    ends: Mutex<BTreeMap<&'static str, RoundEnd>>,
}

impl<'a> Pass<'a> {
    pub(super) fn new(drill: &'a EtcdDrill, rounds: &'a [Round]) -> Self {
        Self { drill, rounds, shares: OnceLock::new(), ends: Mutex::default() }
    }

    /// Returns the error of the job's cleanup.
    pub(super) fn run(&self, job: Job) -> Result<()> {
        let stage = job.jobs.stage;
        let step = job.without_fault();
        let lab = match self.prepare_lab(job) {
            Ok(lab) => lab,
            Err(error) => {
                stage.add(name_in_error(job, step.end_with(error)));
                return Ok(());
            }
        };

        let health = HealthLog::default();
        let census = CensusLog::default();
        let finished = CancelToken::new();
        let ended = thread::scope(|scope| {
            let _stop_watching = finished.cancel_on_drop();
            start_in(scope, || watch_health(&lab.etcd, &health, &finished))?;
            start_in(scope, || take_censuses(&lab.etcd, &health, &census, &finished))?;

            let mut rounds = EtcdRounds::new(&self.drill.etcd, &lab.etcd, &health, &census);
            self.run_rounds(job, &lab.setup, &step, &mut rounds);
            rounds.end()
        });

        let is_only_job = job.jobs.count() == 1 && !job.jobs.is_second_pass;
        let directory = job.jobs.directory(&format!("job{}", job.number));
        stage.keep_work_files(&lab.setup, if is_only_job { None } else { Some(&directory) });
        ended
    }

    fn prepare_lab(&self, job: Job) -> Result<Lab> {
        let lab = self.drill.lab_for(job.number, job.jobs.stage.cancel)?;
        lab.setup.work.create(job.jobs.stage.guard, &lab.setup.privilege)?;
        Ok(lab)
    }

    fn run_rounds(&self, job: Job, setup: &Setup, without_fault: &Step, rounds: &mut EtcdRounds) {
        let mut members_in_use = MAX_TURNS;
        let end = job.run_step(setup, without_fault, |context| {
            let report = rounds.run(None, context)?;
            members_in_use = report.etcd.as_ref().map_or(0, |etcd| etcd.roles.members_in_use.len());
            Ok(report)
        });
        let mut end = name_in_error(job, end);
        if job.jobs.count() > 1 {
            end.error = end.error.map(advise_on_shared_files);
        }
        let mut is_set_aside = end.is_set_aside;
        job.jobs.stage.add(end);

        let share = &self.shares.get_or_init(|| self.split(job, members_in_use))[job.number - 1];
        rounds.assign(share.iter().map(|(_, plan)| *plan).collect());
        // The passed rounds that must run again if the next one does, because it was to show their damage.
        let mut to_repeat: Vec<Round> = Vec::new();
        for &(number, plan) in share {
            // Each round inherits the service, so the rest of the share follows a round that is set aside.
            if is_set_aside {
                job.jobs.set_aside(number);
                continue;
            }
            let end = job.run_turns(number, plan.name, plan.name, |step| {
                let end = job.run_step(setup, step, |context| {
                    let report = rounds.run(Some(plan), context)?;
                    Ok(self.skip_known_failure(job, report))
                });
                name_in_error(job, end)
            });
            lock(&self.ends).insert(plan.name, end);
            is_set_aside = end == RoundEnd::SetAside;
            if is_set_aside {
                for &(earlier, _) in &to_repeat {
                    job.jobs.set_aside(earlier);
                }
            }

            // Late damage shows in the next round, and the damage of outages may need all of them.
            to_repeat.retain(|(_, earlier)| earlier.is_outage());
            if end == RoundEnd::Passed {
                to_repeat.push((number, plan));
            }
        }
    }

    /// `in-a-row` adds nothing if the service has broken in a failure whose own round fails the drill.
    fn skip_known_failure(&self, job: Job, report: RoundReport) -> RoundReport {
        let Some(EtcdRound { outcome: Outcome::WornOut { failures, .. }, .. }) = &report.etcd else { return report };
        let Some(&last) = failures.last() else { return report };

        while !lock(&self.ends).contains_key(last)
            && job.has_running_others()
            && job.jobs.stage.cancel.sleep(POLL_INTERVAL)
        {}
        let has_failed_alone = lock(&self.ends).get(last) == Some(&RoundEnd::NotPassed);
        if has_failed_alone { report.with_outcome(Outcome::FailsAlone(last)) } else { report }
    }

    fn split(&self, job: Job, members_in_use: usize) -> Vec<Vec<Round>> {
        let count = job.jobs.count();
        let shares = split_rounds(self.rounds, count, members_in_use);
        if count > 1 {
            for (number, share) in (1..).zip(&shares) {
                let names = joined(share.iter().map(|(_, plan)| plan.name), ", ");
                job.jobs.stage.record.note(format!("job {number} runs {names}"));
            }
        }
        shares
    }
}

impl Job<'_> {
    /// This is step 1 for the first job to start, and 1.2, 1.3 for the others.
    fn without_fault(self) -> Step {
        let title = if self.jobs.count() > 1 { format!("{NO_FAULT} (job {})", self.number) } else { NO_FAULT.into() };
        self.jobs.stage.next_step(1, BASELINE_KIND, title)
    }
}

fn name_in_error(job: Job, mut end: StepEnd) -> StepEnd {
    let stage = job.jobs.stage;
    if job.jobs.count() > 1
        && !stage.cancel.is_cancelled()
        && let Some(error) = end.error.take()
    {
        // The drill's last line has only one job's error, and waits for the turns of the others.
        let number = job.number;
        stage.record.note(format!("stopping after the running rounds, because job {number} had an error: {error:#}"));
        end.error = Some(error.context(format!("job {number}")));
    }
    end
}

fn advise_on_shared_files(error: Error) -> Error {
    if is_of::<Usage>(&error) || is_of::<Missing>(&error) {
        return error;
    }
    anyhow!("{error:#}; {SHARED_FILES_ADVICE}")
}
