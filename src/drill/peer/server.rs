//! `drill --server` without `--leads`. Each job has its own lab and server, which outlive its rounds.

use std::sync::Mutex;

use anyhow::Result;

use super::plan::{PeerOptions, Round};
use super::round::Shared;
use super::schedule;
use crate::drill::options::Options;
use crate::drill::service::{Launch, Log, Server, ServerDown, ServerOptions, Setup};
use crate::drill::stage::{RoundContext, Stage, StepEnd};
use crate::linux::thread::lock;
use crate::record::outcome::server_down;
use crate::record::{Event, RoundReport, RoundResult};

pub(crate) struct ServerDrill {
    pub(crate) options: Options,
    pub(crate) peer: PeerOptions,
    pub(crate) launch: Launch,
    pub(crate) server: ServerOptions,
}

struct Job {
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
        let jobs: Vec<_> = self.rounds().iter().map(|_| Mutex::new(None)).collect();
        schedule(stage, self.rounds(), |round, number| {
            let step = round.number.to_string();
            let end = self.run_round(stage, round, shared, &mut lock(&jobs[number - 1]), number);
            end.unwrap_or_else(|error| StepEnd { step, error: Some(error), ..StepEnd::default() })
        });

        for (number, job) in (1..).zip(jobs) {
            if let Some(job) = lock(&job).take() {
                job.save_log(stage);
                stage.keep_work_files(&job.setup, (self.options.jobs > 1).then(|| format!("job{number}")).as_deref());
            }
        }
    }

    /// Creates the job if it has not run yet, or if its server has died. Fails only if it cannot do that.
    fn run_round(
        &self,
        stage: &Stage,
        round: &Round,
        shared: &Shared,
        job: &mut Option<Job>,
        number: usize,
    ) -> Result<StepEnd> {
        if let Some(dead) = job.take_if(|job| job.server.poll().is_err() || !job.server.is_up()) {
            dead.save_log(stage);
        }
        let step = round.number.to_string();
        let Job { server, setup, .. } = match job {
            Some(job) => job,
            None => job.insert(self.create_job(stage, number, &step)?),
        };

        Ok(stage.run_step(setup, &round.describe(), step, |context| {
            if !server.is_up() {
                context.start_server(server)?;
                set_up(context, server)?;
            }
            let result = round.run(context, shared, Some(server));
            // A dead server explains whatever else has gone wrong.
            match server.poll().and(result).map_err(anyhow::Error::downcast::<ServerDown>) {
                Ok(report) => Ok(report),
                Err(Ok(down)) if round.kind.is_some() => Ok(untested(round, &down)),
                Err(Ok(down)) => Err(down.into()),
                Err(Err(error)) => Err(error),
            }
        }))
    }

    fn create_job(&self, stage: &Stage, number: usize, step: &str) -> Result<Job> {
        let setup = self.server.create_lab(self.options.clone(), &self.launch, 0, number)?;
        setup.work.create(stage.guard, &setup.privilege)?;
        let log = Log::of_pair()?.for_copy("server")?;
        let server = Server::prepare(&self.server, &setup, setup.work.value(), stage.guard, log)?;
        Ok(Job { server, setup, first_step: step.to_owned() })
    }
}

impl Job {
    fn save_log(&self, stage: &Stage) {
        stage.record.output(&format!("server-{}", self.first_step), &self.server.log().transcript);
    }
}

/// Runs `--setup` on the service's host. Its output goes to the server's log.
fn set_up(context: &RoundContext, server: &Server) -> Result<()> {
    let options = &context.setup.options;
    let Some(command) = &options.setup else { return Ok(()) };
    context.record.add(Event::Phase { text: "running --setup".into() });
    let service = context.prepare_service(options)?;
    let mut client = context.create_client(options, options.judge, service, Vec::new())?;
    client.log().transcript = server.log().transcript.try_clone()?;
    client.set_up(command, options.limits.timeout, context.cancel)
}

fn untested(round: &Round, down: &ServerDown) -> RoundReport {
    let conclusion = server_down(&down.0);
    RoundReport {
        kind: round.name(),
        result: RoundResult::Untested,
        reasons: conclusion.reasons,
        hint: conclusion.hint,
        ..RoundReport::default()
    }
}
