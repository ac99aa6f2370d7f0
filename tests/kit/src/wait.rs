//! Waiting for a condition without assuming how fast the machine is.

use std::fmt::Display;
use std::io::{ErrorKind, Read};
use std::os::fd::AsFd;
use std::thread;
use std::time::{Duration, Instant};

use socket2::SockRef;

use crate::servers;

/// How long a test waits for something that must happen. Only a failing test waits this long.
pub const DEADLINE: Duration = Duration::from_secs(60);

const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// Repeats `attempt` until it returns `true`, `Some` or `Ok`, and returns the value.
///
/// After [`DEADLINE`] it panics with `condition` and the last error. It panics at once if a server has failed.
#[track_caller]
pub fn eventually<A: Attempt>(condition: &str, mut attempt: impl FnMut() -> A) -> A::Value {
    let start = Instant::now();
    loop {
        let waited = start.elapsed();
        match attempt().into_result() {
            Ok(value) => return value,
            Err(last) => assert!(waited < DEADLINE, "timed out waiting until {condition}; last attempt: {last}"),
        }
        if let Some(failure) = servers::take_failure() {
            panic!("{failure}\nwhile waiting until {condition}");
        }
        thread::sleep((waited / 4).clamp(MIN_PAUSE, MAX_PAUSE));
    }
}

/// Waits for data, EOF or an error on a TCP or UDP socket. Returns the number of bytes, or `WouldBlock` on timeout.
pub fn receive(socket: &impl AsFd, timeout: Duration) -> Result<usize, ErrorKind> {
    let socket = SockRef::from(socket);
    socket.set_read_timeout(Some(timeout)).unwrap();
    loop {
        match (&*socket).read(&mut [0; 256]).map_err(|error| error.kind()) {
            // SIGCHLD interrupts a read with a timeout if it arrives while another thread is spawning a process.
            Err(ErrorKind::Interrupted) => {}
            result => return result,
        }
    }
}

/// The result of one check in [`eventually`].
pub trait Attempt {
    type Value;

    fn into_result(self) -> Result<Self::Value, String>;
}

impl Attempt for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        if self { Ok(()) } else { Err("false".into()) }
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(|| "None".into())
    }
}

impl<T, E: Display> Attempt for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| error.to_string())
    }
}
