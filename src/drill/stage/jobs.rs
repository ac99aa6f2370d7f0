//! Runs rounds in jobs, and keeps the jobs from changing a verdict.
//!
//! Unless the user has given their number, the first job runs alone until it has observed the service without a fault.
//! A round that other jobs may have decided is set aside, and runs once more in a second pass with fewer jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use anyhow::Result;

use super::capacity::{self, Fit, Reading};
use super::results::Stage;
use crate::cleanup::cancel::CancelToken;
use crate::drill::service::{Footprint, Setup, is_temporary};
use crate::linux::thread::{at_once, lock};
use crate::record::Event;

/// How many jobs a drill wants.
#[derive(Clone, Copy)]
pub(crate) enum Wanted {
    Exactly(usize),
    /// As many as fit on the machine.
    AtMost(usize),
}

impl From<Option<usize>> for Wanted {
    fn from(given: Option<usize>) -> Self {
        given.map_or(Self::AtMost(usize::MAX), Self::Exactly)
    }
}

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
    shared_file: Option<PathBuf>,
    /// The numbers of the rounds for the second pass.
    set_aside: BTreeSet<usize>,
    needs_one_job: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Job<'a> {
    pub(crate) jobs: &'a Jobs<'a>,
    /// Counted from 1.
    pub(crate) number: usize,
}

impl<'a> Jobs<'a> {
    /// Calls `run_pass` for `rounds`, and again for those that it sets aside. Each round has its number.
    pub(crate) fn run<T: Copy>(
        stage: &'a Stage<'a>,
        wanted: Wanted,
        mut rounds: Vec<(usize, T)>,
        mut run_pass: impl FnMut(&Self, &[(usize, T)]),
    ) {
        if rounds.is_empty() {
            return;
        }
        let first = Self::new(stage, wanted, rounds.len());
        run_pass(&first, &rounds);

        let State { set_aside, needs_one_job, .. } = take(&mut *lock(&first.state));
        rounds.retain(|(number, _)| set_aside.contains(number));
        if !rounds.is_empty() && !stage.has_ended() {
            let fewer = if needs_one_job { 1 } else { first.count() / 2 };
            let second = Self { is_second_pass: true, ..Self::new(stage, Wanted::Exactly(fewer), rounds.len()) };
            stage.record.note(format!(
                "repeating {} with {}",
                count(rounds.len(), "round"),
                count(second.count(), "job")
            ));
            run_pass(&second, &rounds);
        }
    }

    fn new(stage: &'a Stage<'a>, wanted: Wanted, rounds: usize) -> Self {
        let (Wanted::Exactly(count) | Wanted::AtMost(count)) = wanted;
        let jobs = Self {
            stage,
            most: count.min(rounds),
            count: OnceLock::new(),
            counted: CancelToken::new(),
            is_automatic: matches!(wanted, Wanted::AtMost(_)),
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
            if number <= self.count() && !self.stage.has_ended() { run(Job { jobs: self, number }) } else { Ok(()) }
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

    /// A file that two jobs have written so far.
    pub(super) fn find_shared_file(&self) -> Option<PathBuf> {
        let State { footprints, writers, shared_file, needs_one_job, .. } = &mut *lock(&self.state);
        for (job, footprint) in footprints {
            for path in footprint.written() {
                let first_writer = writers.entry(path.clone()).or_insert(*job);
                if first_writer != job && shared_file.is_none() {
                    let text = format!("two jobs have written {}; move it into $PLAYDEAD_WORK", path.display());
                    self.stage.record.note(text);
                    *shared_file = Some(path);
                    *needs_one_job = true;
                }
            }
        }
        shared_file.clone()
    }

    fn choose(&self, setup: &Setup, readings: [&Reading; 3]) -> Fit {
        if let Some(path) = setup.footprint.written().iter().find(|path| !is_temporary(path, self.start)) {
            let advice = "to run several, move it into $PLAYDEAD_WORK";
            return Fit { jobs: 1, reason: format!("jobs would share the written file {}; {advice}", path.display()) };
        }
        if let Some(problem) = setup.footprint.blind_spot() {
            return Fit { jobs: 1, reason: format!("drill cannot see whether jobs would share files: {problem}") };
        }

        let fit = capacity::fit(readings, setup.etcd.is_some(), setup.options.limits.timeout);
        if fit.jobs < self.most { fit } else { Fit { jobs: self.most, reason: "more would not be faster".into() } }
    }
}

impl Job<'_> {
    pub(crate) fn is_measuring(self) -> bool {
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
            self.jobs.stage.record.note(format!("running {}, because {reason}", count(jobs, "job")));
            self.jobs.set_count(jobs);
        }
    }

    /// From now on, the files that its commands write count as this job's.
    pub(super) fn use_setup(self, setup: &Setup) {
        lock(&self.jobs.state).footprints.insert(self.number, Arc::clone(&setup.footprint));
    }
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
