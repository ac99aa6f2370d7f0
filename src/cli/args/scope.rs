//! The value of `--scope`.

use crate::fault::ProgramScope;
use crate::id::ProcessId;

pub(super) const SCOPE_HELP: &str = "Only this program: `command`, `pid:PID` or `unit:NAME`";

pub(super) const SCOPE_LONG_HELP: &str = "\
Only this program: `command`, `pid:PID` or `unit:NAME`.

The peer fails only for COMMAND, a running process or a systemd system unit, including its descendants and open \
connections. Other programs keep using the peer, and their packets are not hits. By default, a fault affects every \
program in the network namespace.

The target must be the program's own network namespace. Behind a proxy or NAT, name the address that the program \
connects to. Needs Linux 5.13 and a writable cgroup v2 mount.";

pub(super) fn parse_scope(text: &str) -> Result<ProgramScope, String> {
    if text == "command" { Ok(ProgramScope::Command(ProcessId::own())) } else { ProgramScope::parse_running(text) }
}
