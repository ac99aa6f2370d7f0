//! The NATS check. The quorum and leader are those of the JetStream meta group.

use serde_json::Value;

use super::answer::{Answer, Quorum};
use super::driver::{DefaultPorts, Driver, Question};
use super::endpoint::{Endpoint, QueryError};
use super::http::{live_answer, quorum_by_status};
use super::http_client::get;

pub(super) struct Nats;

impl Driver for Nats {
    fn can_answer(&self, _: Question) -> bool {
        true
    }

    fn query(&self, endpoint: &Endpoint) -> Result<Answer, QueryError> {
        let response = get(endpoint, "/varz")?;
        live_answer(endpoint, |answer| {
            let server: Value = response.json()?;
            read_role(&server, answer)?;
            quorum_by_status(&get(endpoint, meta_health_path(&server))?, answer)?;
            if answer.quorum == Quorum::Yes {
                let jetstream: Value = get(endpoint, "/jsz")?.json()?;
                answer.leader = jetstream["meta_cluster"]["leader"].as_str().map(str::to_owned);
            }
            Ok(())
        })
    }

    fn default_ports(&self) -> DefaultPorts {
        DefaultPorts { client: Some(8222), peer: Some(6222) }
    }
}

fn read_role(server: &Value, answer: &mut Answer) -> Result<(), QueryError> {
    let name =
        server["server_name"].as_str().ok_or_else(|| QueryError::Unexpected("/varz returned no server_name".into()))?;
    // If the server gets its first request for `/varz` while it is starting, it never reports `config`.
    let has_jetstream = ["config", "stats"].iter().any(|key| server["jetstream"][key].is_object());
    answer.id = Some(name.to_owned());
    answer.voter = Some(has_jetstream);
    // Without JetStream, `/healthz` always returns 200.
    if has_jetstream { Ok(()) } else { Err(QueryError::Unexpected("JetStream is disabled".into())) }
}

/// A plain `/healthz` also fails if a single stream has no leader. Before 2.11, `js-meta-only` is ignored. From 2.11,
/// `js-server-only` succeeds without a meta leader, so it is sent only to a server that is known to be older.
fn meta_health_path(server: &Value) -> &'static str {
    let mut numbers = server["version"].as_str().unwrap_or_default().split('.').map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(2)), Some(Ok(..11))) => "/healthz?js-server-only=true",
        _ => "/healthz?js-meta-only=true",
    }
}
