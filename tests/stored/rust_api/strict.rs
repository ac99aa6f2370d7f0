//! `PLAYDEAD_STRICT`.

use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;

use playdead::{Fault, Netns, Result};

/// The variable belongs to a process, so the checks run in a child.
#[test]
fn the_strict_variable_requires_hits() {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "--ignored", "rust_api::strict::strict_child"])
        .env("PLAYDEAD_STRICT", "1")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
}

#[test]
#[ignore = "the child process of the test above"]
fn strict_child() -> Result<()> {
    let peer = "127.0.0.9:7000";
    let netns = Netns::current()?;
    assert!(Fault::dead_process(peer).inject(&netns)?.heal().is_err());
    assert!(Fault::dead_process(peer).inject(&netns)?.finish().is_err());

    let untested = Fault::dead_process(peer).inject(&netns)?;
    assert!(catch_unwind(AssertUnwindSafe(|| drop(untested))).is_err());

    let tested = Fault::dead_process(peer).inject(&netns)?;
    assert!(TcpStream::connect(peer).is_err());
    tested.heal()
}
