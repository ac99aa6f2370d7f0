//! A drill runs a client once without a fault and once per failure.
//!
//! `spec` derives the rounds from the options, and `check` validates their faults. `split` divides the rounds of
//! `--etcd` among the jobs, and `job` schedules them. `round` executes one, `client` records what the client does, and
//! `judge` turns that into a result. `gate` decides whether the result counts. `etcd` is the cluster of `--etcd`.
//! `pair` runs the rounds of `--leads`, which have two copies of the service.

mod check;
mod client;
mod container;
mod context;
mod diagnosis;
mod etcd;
mod gate;
mod job;
mod judge;
mod pair;
mod pair_jobs;
mod round;
mod spec;
mod split;

use anyhow::Result;

pub(crate) use self::check::{check, list_etcd_rounds};
pub(crate) use self::container::{ContainerCommand, EngineName, Placement};
pub(crate) use self::context::Setup;
pub(crate) use self::etcd::{Etcd, Forward, LabConditions, RequestNamespace, check_space_for_labs};
pub(crate) use self::gate::Gate;
use self::job::{Job, RoundEnd, Run};
#[cfg(test)]
pub(crate) use self::judge::etcd::Recording;
#[cfg(test)]
pub(crate) use self::judge::pair::PairRecording;
pub(crate) use self::pair::PairLabs;
use self::round::Shared;
pub(crate) use self::spec::{
    BASELINE_KIND, Drill, DrillKind, EtcdOptions, Judge, Limits, PairFailure, PairOptions, Pattern, Patterns, Plan,
    Request, Service, Victims,
};
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::restore::execute_pending;
use crate::fault::joined;
use crate::linux::thread::at_once;
use crate::record::{Record, step_order};
use crate::recorded_run::{Ended, Header, WorkFiles, begin, finish};

/// The name of every drill in its record and its dry run.
pub(crate) const DRILL_NAME: &str = "drill";

/// Runs the rounds, then ends what their commands have left running. `setups` has one entry for each part of
/// [`Drill::split`]. Returns an error only if the drill cannot start.
pub(crate) fn run(
    drill: &Drill,
    mut setups: Vec<Setup>,
    pair_labs: Option<&PairLabs>,
    record: &Record,
    cancel: &CancelToken,
) -> Result<Ended> {
    let guard = &begin(record, header(drill))?;
    for setup in &setups {
        setup.work.create(guard, &setup.privilege)?;
    }
    for text in drill.notes() {
        record.note(text);
    }
    record.zero();

    let run = &Run { whole: drill, record, cancel, guard, shared: Shared::default(), is_broken: false.into() };
    let mut results = run_jobs(run, &setups);
    let mut work_files = open_work_files(&setups, record);
    if let Some(labs) = pair_labs
        && !drill.pair_rounds().is_empty()
    {
        // Frees the disk space for the labs of the pairs.
        setups.iter_mut().for_each(Setup::remove_lab);
        results.extend(run.run_pairs(labs, &mut work_files));
    }

    let mut ends = Vec::new();
    let mut cleanup_errors = Vec::new();
    for end in results {
        match end {
            Ok(end) => ends.push(end),
            Err(error) => cleanup_errors.push(error),
        }
    }
    ends.sort_by_key(|end| step_order(&end.step));
    let failed = ends.iter().filter_map(|end| end.failed.clone()).collect();
    let first_error = ends.into_iter().find_map(|end| end.error);

    match execute_pending(guard, &cancel.second()) {
        Ok(results) => cleanup_errors.extend(results.into_iter().filter_map(|(_, result)| result.err())),
        Err(error) => cleanup_errors.push(error),
    }
    Ok(finish(record, first_error, failed, cleanup_errors, work_files, cancel))
}

fn run_jobs(run: &Run, setups: &[Setup]) -> Vec<Result<RoundEnd>> {
    let mut tasks = Vec::new();
    for (number, setup) in (1..).zip(setups) {
        let number = (setups.len() > 1).then_some(number);
        if let Some(number) = number {
            let rounds = joined(setup.drill.etcd_plans().iter().map(|plan| plan.name), ", ");
            run.record.note(format!("job {number} runs {rounds}"));
        }
        let job = Job { number, run, setup };
        tasks.push(move || job.run());
    }

    let mut ends = Vec::new();
    for result in at_once(tasks) {
        match result {
            Ok(of_job) => ends.extend(of_job),
            Err(error) => ends.push(Err(error)),
        }
    }
    ends
}

fn open_work_files(setups: &[Setup], record: &Record) -> WorkFiles {
    if let [only] = setups {
        return WorkFiles::open(&only.work, &only.privilege, record);
    }
    let mut files = WorkFiles::default();
    for (number, setup) in (1..).zip(setups) {
        files.add_directory(&format!("job{number}"), WorkFiles::open(&setup.work, &setup.privilege, record));
    }
    files
}

fn header(drill: &Drill) -> Header {
    Header {
        name: DRILL_NAME.into(),
        about: drill.about(),
        seed: 0,
        replay: None,
        nodes: Vec::new(),
        plan: (1..).zip(drill.titles()).map(|(number, title)| [format!("{number}"), title]).collect(),
    }
}
