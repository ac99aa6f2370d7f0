//! Starts threads. That can fail at a user or cgroup limit, or without memory (`clone(2)`, EAGAIN).
//!
//! Closures are boxed, so that the standard library's thread code is not compiled again for each caller.

use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Builder, JoinHandle, Scope, ScopedJoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use nix::time::{ClockId, clock_gettime};

/// The start of the error message if a thread cannot be started.
pub const NO_MORE: &str = "cannot start a thread";

type Task<'a> = Box<dyn FnOnce() + Send + 'a>;

/// The CPU time of this thread, including system time.
pub(crate) fn processor_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(Duration::ZERO, Duration::from)
}

/// Starts a thread.
///
/// # Errors
/// Fails if no more threads can be created.
pub fn start<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<JoinHandle<T>> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    Builder::new().spawn(work).context(NO_MORE)
}

/// Starts a thread that ends with `scope`.
///
/// # Errors
/// As [`start`].
pub fn start_in<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    work: impl FnOnce() -> T + Send + 'scope,
) -> Result<ScopedJoinHandle<'scope, T>> {
    let work: Box<dyn FnOnce() -> T + Send + 'scope> = Box::new(work);
    Builder::new().spawn_scoped(scope, work).context(NO_MORE)
}

/// Runs `work` on a new thread and waits for it. Use this for work that changes attributes of its thread.
///
/// # Errors
/// Fails if the thread cannot be started, or panics.
pub(crate) fn on_own_thread<T: Send>(name: &str, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    fn run(name: &str, work: Task) -> Result<()> {
        thread::scope(|scope| {
            drop(Builder::new().name(name.into()).spawn_scoped(scope, work).context(NO_MORE)?.join());
            Ok(())
        })
    }
    let mut result = None;
    run(name, Box::new(|| result = Some(work())))?;
    result.unwrap_or_else(|| Err(anyhow!("the {name} thread panicked")))
}

/// Locks the mutex even if a thread has panicked while holding it, so that cleanup can continue.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Gives the calling thread the lowest real-time priority, if that is permitted, so that it wakes on time under load.
#[expect(unsafe_code, reason = "the call has no safe wrapper")]
pub fn try_realtime_priority() {
    // musl's `sched_param` has additional fields, and its `sched_setscheduler` always fails with ENOSYS.
    // SAFETY: all zeros are a valid `sched_param`, which the call only reads.
    unsafe {
        let mut parameters: libc::sched_param = std::mem::zeroed();
        parameters.sched_priority = 1;
        libc::pthread_setschedparam(libc::pthread_self(), libc::SCHED_FIFO, &raw const parameters);
    }
}

/// Runs all tasks concurrently, one per thread. Returns the results in the order of the tasks.
pub fn at_once<T: Send>(tasks: Vec<impl FnOnce() -> Result<T> + Send>) -> Vec<Result<T>> {
    at_most(tasks.len(), tasks)
}

/// Like [`at_once`], but uses at most `threads` threads, including the calling one. If a thread cannot be started
/// (EAGAIN from `clone(2)`), the others do its work.
pub fn at_most<T: Send>(threads: usize, tasks: Vec<impl FnOnce() -> Result<T> + Send>) -> Vec<Result<T>> {
    let mut results: Vec<Option<Result<T>>> = Vec::new();
    results.resize_with(tasks.len(), || None);
    let mut boxed: Vec<Task> = Vec::new();
    for (task, result) in tasks.into_iter().zip(&mut results) {
        boxed.push(Box::new(move || *result = Some(task())));
    }
    run_tasks(threads, boxed);
    unwrap_results(results)
}

fn unwrap_results<T>(results: Vec<Option<Result<T>>>) -> Vec<Result<T>> {
    results.into_iter().map(|result| result.unwrap_or_else(|| Err(anyhow!("a thread panicked")))).collect()
}

fn run_tasks(threads: usize, tasks: Vec<Task>) {
    let threads = threads.min(tasks.len());
    let left = Mutex::new(tasks.into_iter());
    let next = || lock(&left).next();
    let work = || {
        while let Some(task) = next() {
            drop(catch_unwind(AssertUnwindSafe(task)));
        }
    };
    thread::scope(|scope| {
        for _ in 1..threads {
            if start_in(scope, work).is_err() {
                break;
            }
        }
        work();
    });
}

/// The number of threads for this many CPU-bound tasks.
pub fn threads_for(tasks: usize) -> usize {
    // Counting the CPUs reads several cgroup files.
    if tasks > 1 { thread::available_parallelism().map_or(1, NonZero::get) } else { 1 }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use anyhow::bail;

    use super::*;

    #[test]
    fn all_are_done_at_the_same_time_and_told_in_order() {
        let together = Barrier::new(20);
        let task = |number| {
            let together = &together;
            move || {
                together.wait();
                Ok(number)
            }
        };
        let done: Vec<i32> = at_once((0..20).map(task).collect()).into_iter().map(Result::unwrap).collect();
        assert_eq!(done, (0..20).collect::<Vec<_>>());
    }

    #[test]
    fn one_that_fails_or_panics_stops_no_other() {
        let task = |number| {
            move || match number {
                3 => bail!("no"),
                5 => panic!("a bug"),
                number => Ok(number),
            }
        };
        for threads in [0, 1, 2, 50] {
            let done = at_most(threads, (0..9).map(task).collect());
            let said: Vec<_> =
                done.into_iter().map(|one| one.map_or_else(|e| e.to_string(), |n| n.to_string())).collect();
            assert_eq!(said.join(" "), "0 1 2 no 4 a thread panicked 6 7 8");
        }
    }
}
