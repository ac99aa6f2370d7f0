//! Starts playdead so that it cannot change the host, even if a bug makes it accept a wrong command line.

use std::process::Command;

use playdead::linux::process::privilege::Privilege;

/// The command has no capabilities, finds no sudo, and sees none of the caller's variables.
pub(crate) fn powerless_playdead() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_playdead"));
    command.env_clear().env("PATH", "/nonexistent");
    Privilege::Dropped(None).apply(&mut command);
    command
}
