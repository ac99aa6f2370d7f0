//! The commands that `lab up` suggests. They must work when pasted into the shell that ran `lab up`.

use crate::lab::{DEFAULT_NAME, Node, Role};
use crate::linux::rights::is_started_for_other_user;
use crate::shell;

/// Returns a fault to try, and the command that removes the lab.
pub(super) fn suggestions(lab: &str, nodes: &[Node]) -> String {
    let Some(Node { name: member, addresses, .. }) = nodes.iter().find(|node| node.role.is_etcd()) else {
        return String::new();
    };
    let agent = Role::Agent;
    // playdead may not be on the `PATH`.
    let playdead = shell::quote(std::env::args_os().next().unwrap_or_else(|| "playdead".into()));

    let client = if which::which("curl").is_ok() {
        format!("curl -sS -m 2 {member}:2379/health")
    } else {
        // probe would look the member's name up in a nodes file first.
        format!("{playdead} probe {}:2379 --only connect", addresses[0])
    };
    // A fault calls sudo itself. Without the lab's name, the nodes could be those of another lab or of a nodes file.
    let fault = format!("{playdead} dead-host {lab}/{member} --node {lab}/{agent} --inside -- {client}");

    let sudo = if is_started_for_other_user() { "sudo " } else { "" };
    let option = if lab == DEFAULT_NAME { String::new() } else { format!(" --lab {lab}") };
    let removal = format!("{sudo}{playdead} lab down{option}");

    format!(
        "\nto see a client time out while {member} looks dead, run:\n  {fault}\nto remove the lab, run:\n  {removal}\n"
    )
}
