//! Executes clean-up actions, in the runner or in its helper process.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};

use anyhow::{Context, Error, Result};
use nix::sys::prctl::set_name;
use nix::sys::signal::{Signal, killpg};

use super::cancel::CancelToken;
use super::guard::{CleanupAction, Guard, Message};
use super::step_processes;
use crate::id::ProcessId;
use crate::inject::sweep_scopes;
use crate::lab;
use crate::linux::container;
use crate::linux::thread::at_once;

impl CleanupAction {
    /// Returns the pid of the affected process, if it is known.
    pub(crate) fn execute(&self, guard: Option<&Guard>, cancel: &CancelToken) -> Result<Option<ProcessId>> {
        match self {
            Self::Lab(node, verb) => verb.apply(&lab::node(None, node)?),
            Self::Container { container, control, .. } => container::control(container, *control).map(|()| None),
            Self::Pod { pod, control, .. } => pod.control(*control, &|time| cancel.sleep(time)).map(|()| None),
            Self::Run(_, script) => script.run(guard, cancel).map(|()| None),
            Self::Remove(directory) => match std::fs::remove_dir_all(directory) {
                // The runner ended before creating the directory.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
                removed => removed.map(|()| None).with_context(|| format!("cannot remove {}", directory.display())),
            },
            Self::RemoveAsEngine { engine, directory } => engine.remove_directory(directory).map(|()| None),
            Self::RemoveLab(name) => lab::down(name, true).map(|_| None),
            Self::RemoveService(service) => service.remove().map(|()| None),
            Self::End(group) => {
                let _ = killpg((*group).into(), Signal::SIGKILL);
                Ok(None)
            }
            Self::EndSteps(_) => step_processes::end(std::slice::from_ref(self), cancel).into_result().map(|()| None),
        }
    }
}

type Results = Vec<(CleanupAction, Result<Option<ProcessId>>)>;

/// Executes the pending actions, newest first. Commands keep running until their jobs are dropped.
pub(crate) fn execute_pending(guard: &Guard, cancel: &CancelToken) -> Result<Results> {
    let actions = guard.pending().into_iter().rev().filter(|action| !matches!(action, CleanupAction::End(_)));
    let results = execute_all(actions.collect(), Some(guard), cancel);
    for (action, _) in &results {
        guard.done(action)?;
    }
    Ok(results)
}

/// Handles the nodes concurrently, each in the given order, and then the actions without a node.
fn execute_all(actions: Vec<CleanupAction>, guard: Option<&Guard>, cancel: &CancelToken) -> Results {
    let mut of_nodes = BTreeMap::<_, Vec<_>>::new();
    for action in actions {
        of_nodes.entry(action.node().map(str::to_owned)).or_default().push(action);
    }
    let rest = of_nodes.remove(&None).unwrap_or_default();
    let execute = |action: CleanupAction| {
        let done = action.execute(guard, cancel);
        (action, done)
    };
    let of_node = |actions: Vec<_>| move || Ok(actions.into_iter().map(execute).collect::<Vec<_>>());
    let done = at_once(of_nodes.into_values().map(of_node).collect());
    done.into_iter().flatten().flatten().chain(rest.into_iter().map(execute)).collect()
}

/// The helper process: waits until the runner is gone, and returns the errors of the remaining actions.
pub(crate) fn guard() -> Vec<Error> {
    // `pkill -9 playdead` must not reach the process that cleans up after it.
    let _ = set_name(c"pd-guard");

    let mut pending = Vec::new();
    for line in BufReader::new(std::io::stdin()).split(b'\n').map_while(Result::ok) {
        // A runner that was killed in the middle of a line has not yet acted on it.
        if let Ok(message) = serde_json::from_slice::<Message>(&line) {
            message.apply(&mut pending);
        }
    }
    // Running commands are ended first, so that they cannot repeat what is being undone.
    pending.reverse();
    let kills = pending
        .extract_if(.., |action| matches!(action, CleanupAction::End(_) | CleanupAction::RemoveService(_)))
        .collect();
    let steps: Vec<_> = pending.extract_if(.., |action| matches!(action, CleanupAction::EndSteps(_))).collect();
    let never = CancelToken::new();
    let execute = |actions| execute_all(actions, None, &never).into_iter().filter_map(|(_, result)| result.err());
    let mut errors: Vec<_> = execute(kills).collect();
    errors.extend(step_processes::end(&steps, &never).into_result().err());
    errors.extend(execute(pending));
    if !steps.is_empty() {
        // The client of a drill had its own cgroup.
        sweep_scopes();
    }
    errors
}
