//! Passes the certificates of the user's cluster to etcdctl.
//!
//! etcdctl exits if it gets a setting both as a variable and as a flag. So a command that has reported this conflict
//! starts again without the variables, while the other commands keep them.

use std::collections::{BTreeMap, BTreeSet};

/// How all versions of etcdctl report it. The line also names the variable.
const CONFLICT: &str = "conflicting environment variable";

#[derive(Default)]
pub(crate) struct TlsVariables {
    values: BTreeMap<String, String>,
    /// The commands that pass their own flags.
    conflicting: BTreeSet<String>,
    /// Those of them that have not been started again.
    pending: BTreeSet<String>,
}

impl TlsVariables {
    /// The caller's own variables win, because the service may need another identity than drill.
    pub(super) fn new(mut values: BTreeMap<String, String>) -> Self {
        values.retain(|name, _| std::env::var_os(name).is_none_or(|value| value.is_empty()));
        Self { values, ..Self::default() }
    }

    pub(super) fn of(&self, command: &str) -> BTreeMap<String, String> {
        if self.conflicting.contains(command) { BTreeMap::new() } else { self.values.clone() }
    }

    pub(super) fn read_line(&mut self, command: &str, line: &str) {
        let is_conflict = self.values.keys().any(|name| line.contains(name)) && line.contains(CONFLICT);
        if is_conflict && self.conflicting.insert(command.to_owned()) {
            self.pending.insert(command.to_owned());
        }
    }

    /// Returns true once for each command that has reported the conflict.
    pub(super) fn take_conflict(&mut self, command: &str) -> bool {
        self.pending.remove(command)
    }

    /// Stops passing the variables. Returns false if none were set.
    pub(super) fn withdraw(&mut self) -> bool {
        !std::mem::take(&mut self.values).is_empty()
    }
}
