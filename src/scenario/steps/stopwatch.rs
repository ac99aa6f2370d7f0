//! Times the output and the exit of a step's command.
//!
//! The command writes straight to a file, because a pipe could block it and would break when the step ends. A thread
//! therefore samples the file's length. It also notices the exit of a background command, for which nothing waits.

use std::fs::File;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::id::ProcessId;
use crate::linux::process::child::is_alive;
use crate::linux::thread::{lock, start};
use crate::record::OutputSample;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// Drop it before the command is reaped, because its PID may be reused afterwards.
pub(super) struct Stopwatch {
    readings: Arc<Mutex<Readings>>,
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Readings {
    /// One for each time that the output has grown.
    samples: Vec<OutputSample>,
    exited: Option<Instant>,
}

impl Stopwatch {
    /// `pid` is a child of this process.
    pub(super) fn start(pid: ProcessId, output: File) -> Result<Self> {
        let readings = Arc::<Mutex<Readings>>::default();
        let shared = Arc::clone(&readings);
        let (stop, stopped) = channel();
        let thread = start(move || {
            while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                lock(&shared).update(pid, &output);
            }
        })?;
        Ok(Self { readings, stop, thread: Some(thread) })
    }

    pub(super) fn samples(&self) -> Vec<OutputSample> {
        lock(&self.readings).samples.clone()
    }

    /// `None` if the command still ran at the last sample.
    pub(super) fn exited(&self) -> Option<Instant> {
        lock(&self.readings).exited
    }
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        self.thread.take().map(JoinHandle::join);
    }
}

impl Readings {
    fn update(&mut self, pid: ProcessId, output: &File) {
        let now = Instant::now();

        let known_length = self.samples.last().map_or(0, |last| last.length);
        let length = output.metadata().map_or(0, |metadata| metadata.len());
        if length > known_length {
            self.samples.push(OutputSample { length, at: now });
        }

        if self.exited.is_none() && !is_alive(pid.into()) {
            self.exited = Some(now);
        }
    }
}
