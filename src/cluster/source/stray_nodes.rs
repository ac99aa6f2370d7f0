//! Finds node definitions outside the `[nodes]` table. Any TOML file can be a nodes file, so other tables are allowed.

use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

use super::toml_errors::Lines;

/// Every node has one of these keys.
const LOCATION_KEYS: [&str; 8] = ["netns", "pid", "container", "pod", "node", "via", "ssh", "addresses"];

/// Fails for nodes under a misspelling of `nodes`. Returns a note for each other table that has a valid node, which may
/// be deliberate. Both have the form `LINE: message`.
pub(super) fn check(text: &str, is_valid_node: impl Fn(&Spanned<DeValue>) -> bool) -> Result<Vec<String>, String> {
    // The caller reports syntax errors.
    let Ok(document) = DeTable::parse(text) else { return Ok(Vec::new()) };
    let lines = Lines::new(text);
    let mut notes = Vec::new();
    for (key, table) in document.get_ref().iter().filter(|(key, _)| key.get_ref() != "nodes") {
        let name = key.get_ref();
        let children = || table.get_ref().as_table().into_iter().flatten();
        let line = |key: &Spanned<DeString>| lines.number(key.span().start);
        if let Some((child, _)) = children().find(|(_, child)| is_misspelt_nodes(name) && has_location(child)) {
            let line = line(child);
            let child = child.get_ref();
            return Err(format!("{line}: unknown table [{name}.{child}]; did you mean [nodes.{child}]?"));
        }
        if is_valid_node(table) || children().any(|(_, child)| is_valid_node(child)) {
            notes.push(format!("{}: ignoring the table [{name}]; to define a node, use [nodes.NAME]", line(key)));
        }
    }
    Ok(notes)
}

fn has_location(node: &Spanned<DeValue>) -> bool {
    LOCATION_KEYS.iter().any(|key| node.get_ref().get(*key).is_some())
}

/// Whether `name` differs from `nodes` only in case, and by one wrong, missing or extra letter or two swapped ones.
fn is_misspelt_nodes(name: &str) -> bool {
    strsim::osa_distance(&name.to_ascii_lowercase(), "nodes") <= 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_typing_mistake_is_a_misspelling() {
        assert!(["node", "Nodes", "NODE", "ndoes", "nodess", "nods", "modes"].into_iter().all(is_misspelt_nodes));
        assert!(!["", "spare", "old-nodes", "steps", "env", "hosts"].into_iter().any(is_misspelt_nodes));
    }
}
