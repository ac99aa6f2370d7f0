//! Servers that a test starts. Once one of them has failed, the test must not wait for it until the deadline.

use std::process::{Child, Command};
use std::sync::Mutex;

use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;

/// nextest runs each test in its own process, so these belong to one test.
static SERVERS: Mutex<Vec<Server>> = Mutex::new(Vec::new());

struct Server {
    pid: Pid,
    command_line: String,
}

/// Starts a server. If it exits with an error, [`crate::eventually`] fails at once. The test may kill it.
#[track_caller]
pub fn spawn_server(command: &mut Command) -> Child {
    let command_line = format!("{command:?}");
    let child = command.spawn().unwrap_or_else(|error| panic!("cannot start {command_line}: {error}"));
    SERVERS.lock().unwrap().push(Server { pid: Pid::from_raw(child.id().cast_signed()), command_line });
    child
}

/// Describes a server that has exited with an error. Each is reported once, so that clean-ups can still wait.
pub(crate) fn take_failure() -> Option<String> {
    // WNOWAIT leaves the exit status for the owner of the `Child`.
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    let mut servers = SERVERS.lock().unwrap();
    for index in 0..servers.len() {
        if let Ok(WaitStatus::Exited(_, code @ 1..128)) = waitid(Id::Pid(servers[index].pid), flags) {
            return Some(format!("a server has exited with {code}: {}", servers.remove(index).command_line));
        }
    }
    None
}
