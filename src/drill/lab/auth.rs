//! Authentication in the private cluster. drill, the service and the checks all log in as root.

use anyhow::Result;
use serde_json::json;

use crate::cluster::EtcdMember;

/// The name of both the user and its role.
pub(super) const ROOT: &str = "root";
/// It is no secret, because only the lab's namespaces reach the members.
pub(super) const PASSWORD: &str = "lab-password";

pub(super) const FLAGS: [&str; 3] = [
    "--auth-token=simple",
    // With the default cost, logins time out on a busy machine.
    "--bcrypt-cost=4",
    // A write is in the database when it is acknowledged, which `History::flush_logins` relies on.
    "--backend-batch-limit=1",
];

pub(super) fn enable(member: &EtcdMember) -> Result<()> {
    member.post("/v3/auth/user/add", &json!({ "name": ROOT, "password": PASSWORD }))?;
    member.post("/v3/auth/role/add", &json!({ "name": ROOT }))?;
    member.post("/v3/auth/user/grant", &json!({ "user": ROOT, "role": ROOT }))?;
    member.post("/v3/auth/enable", &json!({}))?;
    Ok(())
}
