//! Parses the steps of a scenario that use command-line syntax.

use std::ffi::OsString;

use anyhow::{Result, bail};

use super::stored_step;
use crate::cli::args::parse::{InvalidLine, parse};
use crate::cli::args::{CommitArgs, FaultCommand, TlsArgs, Verb};
use crate::error::Usage;
use crate::fault::{Lifetime, PartitionRequest, ProgramScope};
use crate::scenario::{FaultStep, PartitionStep, ProbeStep, StepParser, StepRequest, Then, step_seed};

pub(super) const PARSER: StepParser = StepParser { injection, probe };

fn injection(text: &str, seed: u64) -> Result<StepRequest> {
    let not_a_fault = || Usage("a fault step must start with a fault kind, e.g. dead-host".into());
    let verb = parse_step(text, None)?;
    if !matches!(verb, Verb::Partition(_)) && verb.fault().is_none() {
        bail!(not_a_fault());
    }
    let verb = parse_step(text, Some(seed))?;
    if let Verb::Partition(args) = &verb {
        let lifetime = lifetime(&args.commit)?;
        if args.commit.schedule().is_some() {
            bail!(unsupported("--up", "repeat the partition step instead"));
        }
        if args.lab.is_some() || args.nodes.is_some() {
            bail!(unsupported("--nodes or --lab", "a partition uses the scenario's nodes"));
        }
        if args.node.is_some() {
            bail!(unsupported("--node", "a partition acts on the nodes in its groups"));
        }
        let request = PartitionRequest { lifetime, ..args.request() };
        return Ok(StepRequest::Partition(PartitionStep { request, require_hits: args.commit.hits.setting() }));
    }
    let FaultCommand { kind, args, then } = verb.fault().ok_or_else(not_a_fault)?;
    let mut request = args.request(kind);
    let lifetime = lifetime(&args.commit)?;
    let flap = args.commit.schedule();
    match flap {
        Some(_) if !args.commit.flap.flap => bail!(unsupported("--up", "use `flap = \"KIND PEER...\"`")),
        Some(_) => {}
        None => request.lifetime = lifetime,
    }
    if let Some(ProgramScope::Command(_)) = request.scope {
        bail!(unsupported("--scope command", "use pid:PID or unit:NAME"));
    }
    // The scenario checks the ports once it knows its nodes.
    request.check_with_nodes(|_| true).map_err(Usage)?;
    let then = then.map(|command| Then::Run(command.to_string_lossy().into_owned()));
    Ok(StepRequest::Fault(FaultStep {
        request,
        flap,
        then,
        selectors: args.place.selectors(),
        seed: args.commit.seed(),
        require_hits: args.commit.hits.setting(),
    }))
}

fn probe(text: &str) -> Result<ProbeStep> {
    let Verb::Probe(args) = parse_step(text, None)? else {
        bail!(Usage("a probe step takes PEER:PORT followed by probe options".into()))
    };
    if !args.command.is_empty() || args.brief {
        bail!(Usage("-- COMMAND and --brief are not allowed in a step".into()));
    }
    let request = args.request();
    if request.verifies_faults() {
        bail!(Usage("a probe step needs PEER:PORT".into()));
    }
    Ok(ProbeStep { request, selectors: args.place.selectors() })
}

/// Splits the text as a shell does. A `--seed` in the text overrides `seed`.
fn parse_step(text: &str, seed: Option<u64>) -> Result<Verb> {
    // shlex would turn a line continuation between two arguments into an empty argument.
    let arguments =
        shlex::split(&text.replace(" \\\n", " ")).ok_or_else(|| Usage("the step has an unclosed quote".into()))?;
    if arguments.is_empty() {
        bail!(Usage("the step is empty".into()));
    }
    let mut arguments = stored_step::convert(arguments);
    if let Some(seed) = seed {
        let after_kind = if arguments[0] == "flap" { 2 } else { 1 };
        arguments.insert(after_kind.min(arguments.len()), format!("--seed={}", step_seed(seed)));
    }
    let arguments: Vec<_> = std::iter::once("playdead".to_owned()).chain(arguments).map(OsString::from).collect();
    let cli = parse(arguments.clone()).map_err(|error| Usage(InvalidLine::in_step(&error, &arguments).message))?;
    if cli.strict {
        bail!(unsupported("--strict", "set `strict = true` at the top of the scenario"));
    }
    let verb = cli.verb;
    if verb.place().kube.is_given() {
        bail!(unsupported("--kube", "pass it to playdead run"));
    }
    if verb.fault().is_some_and(|fault| !fault.args.peers_from.is_empty()) {
        bail!(unsupported("--peers-from", "list the peers in the step"));
    }
    if verb.tls().is_some_and(|tls| *tls != TlsArgs::default()) {
        bail!(Usage("--cacert, --cert and --key are not allowed in a step; pass them to playdead run".into()));
    }
    Ok(verb)
}

/// Rejects the lifetime options that a scenario expresses in its own way.
fn lifetime(args: &CommitArgs) -> Result<Lifetime> {
    let options = [
        (args.dry_run, "--dry-run", "pass it to playdead run"),
        (args.hold, "--hold", "faults already last until the scenario ends"),
        (args.at.is_some(), "--at", "set the step's `at` key instead"),
        (args.after.is_some(), "--after", "set the step's `at` key or add a sleep step instead"),
        (args.run.inside, "--inside", "set `node` on a run step instead"),
        (!args.run.command.is_empty(), "-- COMMAND", "run the command in a separate step"),
    ];
    match options.iter().find(|(is_given, ..)| *is_given) {
        Some((_, option, advice)) => bail!(unsupported(option, advice)),
        None => Ok(args.lease.map_or(Lifetime::Held, Lifetime::Lease)),
    }
}

fn unsupported(option: &str, advice: &str) -> Usage {
    Usage(format!("{option} is not allowed in this step; {advice}"))
}
