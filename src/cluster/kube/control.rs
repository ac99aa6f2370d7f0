//! Kills, stops and starts a pod of a StatefulSet, and confirms the effect through the API.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::objects::Pod;
use super::pod::KubePod;
use crate::linux::container::Control;

/// Keeps the name of a stopped pod in use, so that its StatefulSet cannot replace it. Otherwise the first new pod of a
/// restart can form a quorum with old pods that are still shutting down, which hides a deadlock.
const FINALIZER: &str = "playdead/stopped";
/// Keeps a graceful deletion within [`EXIT_TIMEOUT`].
const MAX_GRACE_SECONDS: u64 = 15;
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a StatefulSet may take to replace a pod that an earlier step has deleted.
const CREATION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Sleeps, and returns false if the caller no longer wants to wait.
type Sleep<'a> = &'a dyn Fn(Duration) -> bool;

impl KubePod {
    /// Only a StatefulSet brings a deleted pod back under its name.
    pub(crate) fn supports(&self, control: Control) -> bool {
        self.stateful_set.is_some() && matches!(control, Control::Kill | Control::Stop | Control::Start)
    }

    /// Killing and stopping return once the containers are gone. Starting does nothing unless the pod is stopped, so
    /// that a clean-up can always call it.
    pub(crate) fn control(&self, control: Control, sleep: Sleep) -> Result<()> {
        match control {
            Control::Kill => self.kill(sleep),
            Control::Stop => self.stop(sleep),
            Control::Start => self.start(),
            Control::Pause | Control::Resume => bail!("a pod cannot be paused"),
        }
    }

    fn kill(&self, sleep: Sleep) -> Result<()> {
        let old = self.wait_for_creation(sleep)?;
        if is_held(&old) && old.is_terminating() {
            return Err(self.not_running("is stopped"));
        }
        // With a grace period of 0, the API would forget the pod before its containers have stopped.
        self.delete(&old, 1, sleep, |now| Ok(now.is_none()))
    }

    fn stop(&self, sleep: Sleep) -> Result<()> {
        let old = self.wait_for_creation(sleep)?;
        self.patch("finalizers")?;
        let grace = old.spec.termination_grace_period_seconds.clamp(1, MAX_GRACE_SECONDS);
        self.delete(&old, grace, sleep, |now| match now.filter(|now| is_held(now)) {
            // kubelet sets this once it has removed the containers.
            Some(now) => Ok(now.metadata.deletion_grace_period_seconds == Some(0)),
            None => Err(self.no_effect("patch", &format!("lacks the finalizer {FINALIZER} and does not stay down"))),
        })
    }

    fn start(&self) -> Result<()> {
        let is_stopped = || self.get().map(|pod| pod.is_some_and(|pod| is_held(&pod)));
        if is_stopped()? {
            self.patch("$deleteFromPrimitiveList/finalizers")?;
            ensure!(!is_stopped()?, self.no_effect("patch", &format!("still has the finalizer {FINALIZER}")));
        }
        Ok(())
    }

    fn wait_for_creation(&self, sleep: Sleep) -> Result<Pod> {
        poll(CREATION_TIMEOUT, sleep, || self.get())?.ok_or_else(|| self.not_running("does not exist"))
    }

    /// Deletes the pod and waits for `is_down`, which receives `None` once no pod has the UID of `old`.
    fn delete(
        &self,
        old: &Pod,
        grace_seconds: u64,
        sleep: Sleep,
        is_down: impl Fn(Option<&Pod>) -> Result<bool>,
    ) -> Result<()> {
        self.change("delete", &["--wait=false", &format!("--grace-period={grace_seconds}")])?;
        let down = poll(EXIT_TIMEOUT, sleep, || {
            let now = self.get()?.filter(|now| now.metadata.uid == old.metadata.uid);
            // The API marks the pod before it answers the request.
            ensure!(now.as_ref().is_none_or(Pod::is_terminating), self.no_effect("delete", "was not deleted"));
            if is_down(now.as_ref())? { Ok(Some(())) } else { Ok(None) }
        })?;
        let seconds = EXIT_TIMEOUT.as_secs();
        ensure!(down.is_some(), "pod {} is still terminating after {seconds} s", self.qualified_name());
        Ok(())
    }

    fn patch(&self, key: &str) -> Result<()> {
        self.change("patch", &["-p", &format!(r#"{{"metadata":{{"{key}":["{FINALIZER}"]}}}}"#)])
    }

    fn change(&self, subcommand: &str, options: &[&str]) -> Result<()> {
        let resource = format!("pod/{}", self.name);
        let namespace = format!("--namespace={}", self.namespace);
        self.kubectl.run(&[&[subcommand, &resource, &namespace], options].concat()).map(drop)
    }

    fn no_effect(&self, subcommand: &str, state: &str) -> anyhow::Error {
        anyhow::anyhow!("`kubectl {subcommand}` exited with 0, but pod {} {state}", self.qualified_name())
    }
}

fn is_held(pod: &Pod) -> bool {
    pod.metadata.finalizers.iter().any(|finalizer| finalizer == FINALIZER)
}

/// Repeats the query until it finds something. Returns `None` on timeout.
fn poll<T>(timeout: Duration, sleep: Sleep, query: impl Fn() -> Result<Option<T>>) -> Result<Option<T>> {
    let deadline = Instant::now() + timeout;
    loop {
        let found = query()?;
        if found.is_some() || Instant::now() >= deadline {
            return Ok(found);
        }
        ensure!(sleep(POLL_INTERVAL), "interrupted");
    }
}
