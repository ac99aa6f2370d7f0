//! Describes steps for the plan, the progress output and the record.

use super::{Action, Claim, ClusterTest, Condition, Inject, Names, Order, ReadyCheck, Restart, Stays, Step, Test};
use crate::fault::Sides;
use crate::fault::time::seconds;
use crate::scenario::request::StepRequest;

/// Describes a step in one line. A named command step shows only its name, because scripts make poor labels.
pub(in crate::scenario) fn describe(step: &Step) -> String {
    let lasts = step.lasts.map_or_default(|lasts| format!(" for {}", seconds(lasts)));
    let what = describe_action(&step.action) + &lasts;
    match (&step.name, &step.action) {
        (None, _) => what,
        (Some(name), Action::Expect(Condition { stays: Some(stays), .. })) => format!("{name} ({})", staying(*stays)),
        (Some(name), Action::Run(_) | Action::Pick(_) | Action::Expect(_)) => name.clone(),
        (Some(name), Action::Sleep(sleep)) if sleep.least.is_zero() => name.clone(),
        (Some(name), _) => format!("{name} ({what})"),
    }
}

pub(in crate::scenario) fn describe_action(action: &Action) -> String {
    match action {
        Action::Inject(what) => inject(what),
        Action::Probe(probe) => probe.arguments.clone(),
        Action::Heal(names) => format!("heal {}", list(names)),
        Action::Do(verb, nodes) => format!("{} {}", verb.name(), list(nodes)),
        Action::Restart(spec) => restart(spec),
        Action::Run(run) => {
            let rest = if run.background { " in the background" } else { "" };
            format!("run{}{rest}: {}", on(run.node.as_ref()), first_line(run.without_exec()))
        }
        Action::Sleep(sleep) => format!("sleep {:?}", sleep.least),
        Action::Wait(what) => format!("wait for {}", condition(what)),
        Action::Expect(what) => format!("expect {}", condition(what)),
        Action::Pick(pick) => {
            let of = match (&pick.command, &pick.used_by) {
                (Some(command), _) => format!("output of `{}`", first_line(command)),
                (None, Some(name)) => format!("the member used by {name:?}"),
                (None, None) => list(&pick.of),
            };
            format!("pick {{{{{}}}}}: {of}", pick.name)
        }
        // Planning has already expanded blocks into steps.
        Action::Repeat(_) | Action::OneOf(_) => "nested steps".into(),
    }
}

fn inject(inject: &Inject) -> String {
    let injection = match inject {
        Inject::Arguments(text) => return text.clone(),
        Inject::Request(injection) => &**injection,
    };
    let (subcommand, arguments) = match injection {
        StepRequest::Fault(step) => {
            (step.request.kind.verb(), step.request.peers.iter().map(|peer| peer.text.clone()).collect())
        }
        StepRequest::Partition(step) => match &step.request.sides {
            Sides::Groups(groups) => ("partition", groups.iter().map(|group| group.join(",")).collect()),
            Sides::Isolate(node) => ("partition --isolate", vec![node.clone()]),
            Sides::Split(spec) => ("partition --split", vec![format!("{spec:?}").to_lowercase()]),
        },
    };
    format!("{subcommand} {}", arguments.join(" "))
}

pub(in crate::scenario) fn first_line(script: &str) -> String {
    let script = script.trim();
    match script.split_once('\n') {
        None => script.to_owned(),
        // As in `sh -c '`, with the script on the next lines.
        Some((first, _)) if first.ends_with(" '") => format!("{first}...'"),
        Some((first, _)) => format!("{first} ..."),
    }
}

fn restart(spec: &Restart) -> String {
    let order = match spec.order {
        Order::OneByOne => "one by one, waiting until each",
        Order::AllAtOnce => "in parallel, waiting until each",
    };
    let deadlock_note = if spec.deadlock { "; expect a deadlock" } else { "" };
    format!("restart {} {order} {}{deadlock_note}", list(&spec.nodes), ready(&spec.ready))
}

/// Describes a readiness check as a verb phrase, such as `has a quorum`.
pub(in crate::scenario) fn ready(ready: &ReadyCheck) -> String {
    match ready {
        ReadyCheck::Quorum => "has a quorum".into(),
        ReadyCheck::Able => "can reach a majority".into(),
        ReadyCheck::Live => "is live".into(),
        ReadyCheck::Command(command) => format!("passes `{command}`"),
    }
}

/// Describes the condition of a `wait` or `expect` step.
pub(in crate::scenario) fn condition(condition: &Condition) -> String {
    let mut what = match &condition.test {
        Test::Cluster(test) => cluster(test),
        Test::Running(nodes) => format!("{} to be running", nodes.join(", ")),
        Test::Recovered(duration) => format!("a steady cluster for {}", seconds(*duration)),
        Test::Probe(probe) => probe.arguments.clone(),
        Test::Command(run) => {
            let command = first_line(&run.command);
            let exit = run.exit.unwrap_or(0);
            let expected_output = run.output.as_ref().map_or_default(|output| format!(" and print {output:?}"));
            format!("`{command}`{} to exit with {exit}{expected_output}", on(run.node.as_ref()))
        }
        Test::Hits { fault, at_least, at_most } => {
            let most = at_most.map_or_default(|most| format!(" and at most {most}"));
            format!("at least {at_least}{most} packets to match {fault}")
        }
    };
    if let Some(within) = condition.within {
        what = format!("{what} within {}", seconds(within));
    }
    if let Some(stays) = condition.stays {
        what = format!("{what}, {}", staying(stays));
    }
    what
}

fn staying(stays: Stays) -> String {
    let text = format!("staying true for {}", seconds(stays.duration));
    match stays.max_gap {
        Some(max_gap) => format!("{text} with gaps of at most {}", seconds(max_gap)),
        None => text,
    }
}

fn cluster(test: &ClusterTest) -> String {
    let claim = |(claim, names): &(Claim, Names)| {
        let what = match claim {
            Claim::Quorum => "quorum through",
            Claim::NoQuorum => "no quorum through",
            Claim::Able => "able:",
            Claim::NotAble => "not able:",
            Claim::Live => "live:",
            Claim::NotLive => "not live:",
            Claim::Leader => "a leader among",
            Claim::NotLeader => "a leader other than",
        };
        format!("{what} {}", list(names))
    };
    let steady = test.steady.map(|steady| format!("a steady cluster for {}", seconds(steady)));
    let from = test.from.as_ref().map(|from| format!("checked from {from}"));
    test.claims.iter().map(claim).chain(steady).chain(from).collect::<Vec<_>>().join(", ")
}

fn on(node: Option<&String>) -> String {
    node.map_or_default(|node| format!(" on {node}"))
}

fn list(names: &Names) -> String {
    names.0.join(", ")
}
