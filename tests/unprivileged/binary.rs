//! Starts playdead so that it cannot change the host, even if a bug makes it accept a wrong command line.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::LazyLock;

use playdead::linux::process::privilege::Privilege;

/// Without capabilities, root cannot enter another user's private home directory, where the clone may be.
static BINARY: LazyLock<File> = LazyLock::new(|| File::open(env!("CARGO_BIN_EXE_playdead")).unwrap());

/// The command has no capabilities, finds no sudo, and sees none of the caller's variables.
pub(crate) fn powerless_playdead() -> Command {
    let mut command = Command::new(format!("/proc/self/fd/{}", BINARY.as_raw_fd()));
    command.arg0("playdead").env_clear().env("PATH", "/nonexistent");
    Privilege::Dropped(None).apply(&mut command);
    command
}
