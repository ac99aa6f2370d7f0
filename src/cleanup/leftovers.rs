//! Names what remains if clean-up actions never run, in terms that let the user find it.

use std::collections::BTreeSet;

use super::guard::CleanupAction;
use super::service::ServiceId;

/// Sorted, and without duplicates.
pub(crate) fn describe(pending: &[CleanupAction]) -> BTreeSet<String> {
    pending.iter().map(describe_action).collect()
}

fn describe_action(action: &CleanupAction) -> String {
    match action {
        CleanupAction::Lab(node, _)
        | CleanupAction::Container { node, .. }
        | CleanupAction::Pod { node, .. }
        | CleanupAction::Run(node, _) => format!("the failure of node {node}"),
        CleanupAction::Remove(directory) | CleanupAction::RemoveAsEngine { directory, .. } => {
            format!("the directory {}", directory.display())
        }
        CleanupAction::RemoveLab(lab) => format!("the lab {lab}"),
        CleanupAction::RemoveService(ServiceId { containers: Some(group), .. }) => group.describe(),
        CleanupAction::RemoveService(_) | CleanupAction::End(_) | CleanupAction::EndSteps(_) => {
            "processes of your commands".into()
        }
    }
}
