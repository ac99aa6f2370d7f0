//! Runs rounds in jobs, and keeps the jobs from changing a verdict.
//!
//! drill chooses their number only for rounds that share nothing with each other, which are those of `--leads`. The
//! first job then runs alone until it has observed the service without a fault.
//!
//! A round that other jobs may have decided is set aside, and runs once more in a second pass with fewer jobs. A
//! failure alone never sets a round aside, because a second try could let a flaky service pass.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use anyhow::Result;

use super::capacity::{self, Fit, Reading};
use super::results::Stage;
use crate::cleanup::cancel::CancelToken;
use crate::drill::service::{Footprint, Setup};
use crate::linux::thread::{at_once, lock};
use crate::record::Event;

const MOVE_ADVICE: &str = "move it into $PLAYDEAD_WORK";

/// One pass over some rounds.
pub(crate) struct Jobs<'a> {
    pub(crate) stage: &'a Stage<'a>,
    /// More jobs would be idle.
    most: usize,
    count: OnceLock<usize>,
    /// Releases the jobs that wait for the count.
    counted: CancelToken,
    /// Whether drill has chosen the count, or will.
    pub(super) is_automatic: bool,
    pub(crate) is_second_pass: bool,
    start: SystemTime,
    /// For the choice of the count.
    readings: Mutex<Vec<Reading>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// That of each job's latest step.
    footprints: BTreeMap<usize, Arc<Footprint>>,
    /// The first job that has written each file.
    writers: BTreeMap<PathBuf, usize>,
    /// Why the jobs could answer for each other.
    sharing: Option<String>,
    /// The numbers of the rounds for the second pass.
    set_aside: BTreeSet<usize>,
    needs_one_job: bool,
    ended_jobs: usize,
}

/// Counts a job as ended, also if it panics.
struct Running<'a>(&'a Mutex<State>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        lock(self.0).ended_jobs += 1;
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Job<'a> {
    pub(crate) jobs: &'a Jobs<'a>,
    /// Counted from 1.
    pub(crate) number: usize,
}

impl<'a> Jobs<'a> {
    /// Calls `run_pass` for `rounds`, and again for those that it sets aside. Each round has its number.
    /// `max_jobs` says how many jobs can share some rounds. Without a `count`, as many run as fit on the machine.
    pub(crate) fn run<T: Copy>(
        stage: &'a Stage<'a>,
        count: Option<usize>,
        mut rounds: Vec<(usize, T)>,
        max_jobs: fn(&[(usize, T)]) -> usize,
        mut run_pass: impl FnMut(&Self, &[(usize, T)]),
    ) {
        if rounds.is_empty() {
            return;
        }
        let first = Self::new(stage, count, max_jobs(&rounds));
        run_pass(&first, &rounds);

        let State { set_aside, needs_one_job, .. } = take(&mut *lock(&first.state));
        rounds.retain(|(number, _)| set_aside.contains(number));
        if !rounds.is_empty() && !stage.has_ended() {
            let fewer = if needs_one_job { 1 } else { first.count() / 2 };
            let second = Self { is_second_pass: true, ..Self::new(stage, Some(fewer), max_jobs(&rounds)) };
            stage.record.note(format!(
                "repeating {} with {}",
                plural(rounds.len(), "round"),
                plural(second.count(), "job")
            ));
            run_pass(&second, &rounds);
        }
    }

    fn new(stage: &'a Stage<'a>, count: Option<usize>, max_jobs: usize) -> Self {
        let jobs = Self {
            stage,
            most: count.unwrap_or(max_jobs).min(max_jobs),
            count: OnceLock::new(),
            counted: CancelToken::new(),
            is_automatic: count.is_none(),
            is_second_pass: false,
            start: SystemTime::now(),
            readings: Mutex::default(),
            state: Mutex::default(),
        };
        if jobs.is_automatic && jobs.most > 1 {
            lock(&jobs.readings).push(Reading::take(None));
        } else {
            jobs.set_count(jobs.most);
        }
        jobs
    }

    fn set_count(&self, count: usize) {
        if self.count.set(count).is_ok() && count > 1 {
            self.stage.record.add(Event::Jobs { count });
        }
        self.counted.cancel();
    }

    /// It is 1 until drill has chosen.
    pub(crate) fn count(&self) -> usize {
        self.count.get().copied().unwrap_or(1)
    }

    /// For a step that precedes those of all other jobs.
    pub(crate) fn first(&self) -> Job<'_> {
        Job { jobs: self, number: 1 }
    }

    /// Calls `run` once for each job, on the job's own thread. It returns the error of its cleanup.
    pub(crate) fn start_all(&self, run: impl Fn(Job) -> Result<()> + Sync) {
        let work = &|number| {
            if number > 1 {
                self.counted.sleep(Duration::MAX);
            }
            // The first job may end without a choice.
            let _release = self.counted.cancel_on_drop();
            if number > self.count() {
                return Ok(());
            }
            let _running = Running(&self.state);
            if self.stage.has_ended() { Ok(()) } else { run(Job { jobs: self, number }) }
        };
        let numbers = 1..=self.count.get().copied().unwrap_or(self.most);
        for result in at_once(numbers.map(|number| move || work(number)).collect()) {
            self.stage.add_cleanup(result);
        }
    }

    /// Gives each job the next of the numbered `rounds` as soon as it is free.
    pub(crate) fn schedule<T: Copy + Sync>(&self, rounds: &[(usize, T)], run: impl Fn(Job, usize, T) + Sync) {
        let pending = Mutex::new(rounds.iter());
        let next_round = || if self.stage.has_ended() { None } else { lock(&pending).next() };
        self.start_all(|job| {
            while let Some(&(number, round)) = next_round() {
                run(job, number, round);
            }
            Ok(())
        });
    }

    /// The record's directory for some work files of this pass.
    pub(crate) fn directory(&self, name: &str) -> String {
        if self.is_second_pass { format!("{name}-repeated") } else { name.into() }
    }

    /// Whether a round can still be repeated with fewer jobs.
    pub(super) fn can_repeat(&self) -> bool {
        !self.is_second_pass && self.count() > 1
    }

    pub(crate) fn set_aside(&self, round: usize) {
        lock(&self.state).set_aside.insert(round);
    }

    pub(super) fn repeat_with_one_job(&self) {
        lock(&self.state).needs_one_job = true;
    }

    /// Why the jobs could have answered for each other so far. The rest of the drill then has one job.
    pub(super) fn detect_sharing(&self) -> Option<String> {
        let state = &mut *lock(&self.state);
        if self.count() > 1 && state.sharing.is_none() {
            state.sharing = state.find_second_writer();
            // A copy may also read what only another one writes.
            if self.is_automatic && state.sharing.is_none() {
                state.sharing = self.find_obstacle(&Vec::from_iter(state.footprints.values()));
            }
            if let Some(reason) = &state.sharing {
                self.stage.record.note(format!("the unfinished rounds will run again with 1 job, because {reason}"));
                state.needs_one_job = true;
            }
        }
        state.sharing.clone()
    }

    /// Why jobs with these footprints could get other verdicts than a single one.
    fn find_obstacle(&self, footprints: &[&Arc<Footprint>]) -> Option<String> {
        let written = footprints.iter().find_map(|footprint| footprint.find_fixed_path(self.start));
        if let Some(path) = written.or_else(|| footprints.first()?.find_fixed_link(self.start)) {
            return Some(format!("jobs would share the written file {}; {MOVE_ADVICE}", path.display()));
        }
        let problem = footprints.iter().find_map(|footprint| footprint.blind_spot())?;
        Some(format!("drill cannot see whether jobs would share files: {problem}"))
    }

    fn choose(&self, setup: &Setup, readings: [&Reading; 3]) -> Fit {
        if let Some(reason) = self.find_obstacle(&[&setup.footprint]) {
            return Fit { jobs: 1, reason };
        }
        let fit = capacity::fit(readings, setup.etcd.is_some(), setup.options.limits.timeout);
        if fit.jobs < self.most { fit } else { Fit { jobs: self.most, reason: "more would not be faster".into() } }
    }
}

impl State {
    fn find_second_writer(&mut self) -> Option<String> {
        for (job, footprint) in &self.footprints {
            for path in footprint.written() {
                if self.writers.entry(path.clone()).or_insert(*job) != job {
                    return Some(format!("two jobs have written {}; {MOVE_ADVICE}", path.display()));
                }
            }
        }
        None
    }
}

impl Job<'_> {
    pub(crate) fn has_running_others(self) -> bool {
        lock(&self.jobs.state).ended_jobs + 1 < self.jobs.count()
    }

    fn is_measuring(self) -> bool {
        self.jobs.count.get().is_none()
    }

    /// Call this when the service begins to work without a fault.
    pub(crate) fn begin_measuring(self, setup: &Setup) {
        if self.is_measuring() {
            let mut readings = lock(&self.jobs.readings);
            readings.truncate(1);
            readings.push(Reading::take(setup.lab.as_deref()));
        }
    }

    /// Call this when it has worked for some seconds since. The first call chooses the number of jobs.
    pub(crate) fn finish_measuring(self, setup: &Setup) {
        if self.is_measuring()
            && let [before, working] = &lock(&self.jobs.readings)[..]
        {
            let Fit { jobs, reason } = self.jobs.choose(setup, [before, working, &Reading::take(setup.lab.as_deref())]);
            self.jobs.stage.record.note(format!("running {}, because {reason}", plural(jobs, "job")));
            self.jobs.set_count(jobs);
        }
    }

    /// From now on, the files that its commands write count as this job's.
    pub(super) fn use_setup(self, setup: &Setup) {
        if !self.jobs.is_automatic
            && let Some(problem) = setup.footprint.blind_spot()
        {
            self.jobs.stage.record.note(format!("drill cannot see whether the jobs share files: {problem}"));
        }
        lock(&self.jobs.state).footprints.insert(self.number, Arc::clone(&setup.footprint));
    }
}

fn plural(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
