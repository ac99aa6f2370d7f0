//! Requests to etcd's v2 API, which has a TTL on each key instead of leases.

use std::time::Duration;

use serde_json::Value;

use super::endpoint::{Endpoint, QueryError};
use super::http_client::{Response, delete, get, post};

/// The number of events that etcd keeps.
const HISTORY: usize = 1000;
/// The underscore hides these keys from listings and watches.
const FILLER: &str = "/v2/keys/_playdead?ttl=1";

pub(crate) struct ExpiringKey {
    pub(crate) path: String,
    pub(crate) time_left: Duration,
}

/// Also lists directories with a TTL. etcd omits everything whose name starts with an underscore.
pub(crate) fn list_expiring_keys(endpoint: &Endpoint) -> Result<Vec<ExpiringKey>, QueryError> {
    let reply: Value = require_status(get(endpoint, "/v2/keys/?recursive=true")?, &[200])?.json()?;
    let mut keys = Vec::new();
    let mut nodes = vec![&reply["node"]];
    while let Some(node) = nodes.pop() {
        if let Some((path, seconds)) = node["key"].as_str().zip(node["ttl"].as_u64()) {
            keys.push(ExpiringKey { path: path.to_owned(), time_left: Duration::from_secs(seconds) });
        }
        nodes.extend(node["nodes"].as_array().into_iter().flatten());
    }
    Ok(keys)
}

/// Succeeds if the key has already expired.
pub(crate) fn delete_key(endpoint: &Endpoint, path: &str) -> Result<(), QueryError> {
    let escaped: Vec<_> = path.trim_start_matches('/').bytes().map(|byte| format!("%{byte:02X}")).collect();
    require_status(delete(endpoint, &format!("/v2/keys/{}?recursive=true", escaped.concat()))?, &[200, 404]).map(drop)
}

/// Has the effect of a compaction.
pub(crate) fn overflow_history(endpoint: &Endpoint) -> Result<(), QueryError> {
    for _ in 0..=HISTORY {
        require_status(post(endpoint, FILLER, "", None)?, &[201])?;
    }
    Ok(())
}

fn require_status(response: Response, expected: &[u16]) -> Result<Response, QueryError> {
    if expected.contains(&response.status) { Ok(response) } else { Err(QueryError::Unexpected(response.summary())) }
}
