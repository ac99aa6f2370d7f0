//! `drill --server` without `--leads`. Each job has its own lab and server, which outlive its rounds.
//!
//! After a round that has not passed, the job gets new ones, because the server may have died or lost its data.

use std::sync::Mutex;

use anyhow::{Error, Result};

use super::plan::{PeerOptions, Round};
use super::round::Shared;
use super::{run_pass, with_faults};
use crate::drill::options::{DrillKind, Options};
use crate::drill::service::{Launch, Log, MissedFreeze, Server, ServerDown, ServerOptions, Setup};
use crate::drill::stage::{Job, Jobs, RoundContext, Stage, Step, StepEnd};
use crate::linux::thread::lock;
use crate::record::outcome::server_down;
use crate::record::{Event, RoundReport, RoundResult};

pub(crate) struct ServerDrill {
    pub(crate) options: Options,
    pub(crate) peer: PeerOptions,
    pub(crate) launch: Launch,
    pub(crate) server: ServerOptions,
}

/// What a job keeps between its rounds.
struct ServerLab {
    server: Server,
    setup: Setup,
    /// The step in which its server has started. It names the server's log.
    first_step: String,
}

impl ServerDrill {
    pub(in crate::drill) fn rounds(&self) -> Vec<Round<'_>> {
        self.peer.rounds(&self.options)
    }

    pub(in crate::drill) fn run(&self, stage: &Stage) {
        let shared = &Shared::default();
        let rounds = self.rounds();
        Jobs::run(stage, self.options.jobs, with_faults(&rounds), <[_]>::len, |jobs, pass| {
            let labs: Vec<_> = pass.iter().map(|_| Mutex::new(None)).collect();
            run_pass(jobs, &rounds[0], pass, |job, round, step| {
                let end = self.run_round(job, round, step, shared, &mut lock(&labs[job.number - 1]));
                end.unwrap_or_else(|error| step.end_with(error))
            });

            for (number, lab) in (1..).zip(labs) {
                if let Some(lab) = lock(&lab).take() {
                    lab.finish(stage, &jobs.directory(&format!("job{number}")));
                }
            }
        });
    }

    /// Fails only if it cannot create the lab.
    fn run_round(
        &self,
        job: Job,
        round: &Round,
        step: &Step,
        shared: &Shared,
        slot: &mut Option<ServerLab>,
    ) -> Result<StepEnd> {
        let stage = job.jobs.stage;
        let mut lab = slot.take().map_or_else(|| self.create_lab(stage, job.number, &step.id), Ok)?;

        let mut has_passed = false;
        let end = job.run_step(&lab.setup, step, |context| {
            let report = run_on_server(round, context, shared, &mut lab.server)?;
            has_passed = matches!(report.result, RoundResult::Passed | RoundResult::Skipped);
            Ok(report)
        });
        if has_passed {
            *slot = Some(lab);
        } else {
            lab.finish(stage, &job.jobs.directory(round.name()));
        }
        Ok(end)
    }

    fn create_lab(&self, stage: &Stage, number: usize, step: &str) -> Result<ServerLab> {
        let setup = self.server.create_lab(self.options.clone(), &self.launch, 0, number)?;
        setup.work.create(stage.guard, &setup.privilege)?;
        let log = Log::of_pair().for_copy("server");
        let server = Server::prepare(&self.server, &setup, setup.work.value(), stage.guard, log)?;
        Ok(ServerLab { server, setup, first_step: step.to_owned() })
    }
}

impl ServerLab {
    /// Saves the server's log, and the service's files in `directory` of the record.
    fn finish(self, stage: &Stage, directory: &str) {
        stage.record.output_text(&format!("server-{}", self.first_step), &self.server.log().transcript());
        stage.keep_work_files(&self.setup, Some(directory));
        drop(self.server);
        self.setup.work.remove(stage.guard);
    }
}

fn run_on_server(round: &Round, context: &RoundContext, shared: &Shared, server: &mut Server) -> Result<RoundReport> {
    if !server.is_up() {
        context.start_server(server)?;
        set_up(context, server)?;
    }
    let result = round.run(context, shared, Some(server));

    // A dead server explains whatever else has gone wrong.
    match server.poll().and(result) {
        Ok(report) => Ok(advise_on_lost_data(round, report)),
        Err(error) if round.kind.is_some() => untested(round, error),
        Err(error) => Err(error),
    }
}

fn advise_on_lost_data(round: &Round, mut report: RoundReport) -> RoundReport {
    let has_killed = round.is_real() && round.kind != Some(DrillKind::HungProcess);
    let never_recovered = report.result == RoundResult::Failed && report.recovery_ms.is_none();
    if has_killed && never_recovered && round.options.setup.is_some() {
        let hint = report.hint.get_or_insert_default();
        hint.push_str("; if the client needs the data of --setup, the server must keep that through SIGKILL");
    }
    report
}

/// Runs `--setup` on the service's host. Its output goes to the server's log.
fn set_up(context: &RoundContext, server: &Server) -> Result<()> {
    let options = &context.setup.options;
    let Some(command) = &options.setup else { return Ok(()) };
    context.record.add(Event::Phase { text: "running --setup".into() });
    let service = context.prepare_service(options)?;
    let mut client = context.create_client(options, options.judge, service, Vec::new())?;
    client.log().share_transcript_of(&server.log());
    client.set_up(command, options.limits.timeout, context.cancel)
}

/// Returns any error that is not about the server.
fn untested(round: &Round, error: Error) -> Result<RoundReport> {
    let report = RoundReport { kind: round.name(), result: RoundResult::Untested, ..RoundReport::default() };
    if error.is::<MissedFreeze>() {
        return Ok(RoundReport { reasons: vec![error.to_string()], ..report });
    }
    let conclusion = server_down(&error.downcast::<ServerDown>()?.0);
    Ok(RoundReport { reasons: conclusion.reasons, hint: conclusion.hint, ..report })
}
