//! The program of [`Fault::scope`](super::Fault::scope).

use crate::fault::ProgramScope;

/// The only program for which a peer fails, with its descendants. All threads of a process share a scope.
///
/// ```no_run
/// # fn main() -> playdead::Result<()> {
/// use playdead::{Fault, Netns, Scope};
///
/// let fault = Fault::hung_process("localhost:6379").scope(Scope::process()).inject(&Netns::current()?)?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Scope(pub(super) Result<ProgramScope, String>);

impl Scope {
    /// This process. cargo-nextest runs each test in its own process, whereas the tests of `cargo test` share one.
    pub fn process() -> Self {
        Self::pid(std::process::id())
    }

    /// A running process.
    pub fn pid(pid: u32) -> Self {
        Self(ProgramScope::parse_running(&format!("pid:{pid}")))
    }

    /// A running systemd system unit. The `.service` suffix is optional.
    pub fn unit(name: &str) -> Self {
        Self(ProgramScope::parse_running(&format!("unit:{name}")))
    }
}
