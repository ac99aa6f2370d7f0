//! The Consul check.
//!
//! Only a consistent read proves a quorum. `/v1/status/leader` also returns 200 on an isolated server, and
//! `/v1/operator/autopilot/health` returns 429 on a working majority.
//!
//! A passive check only asks whether a server knows a leader.

use std::net::SocketAddr;

use serde_json::Value;

use super::answer::{Answer, Quorum};
use super::driver::{DefaultPorts, Driver, Question};
use super::endpoint::{Credentials, Endpoint, QueryError};
use super::http::{live_answer, quorum_by_status};
use super::http_client::{Response, get, get_with};
use crate::linux::snapshot::Snapshot;

const DEFAULT_RAFT_PORT: u16 = 8300;
const FORBIDDEN: u16 = 403;
const TOO_MANY_REQUESTS: u16 = 429;
/// A client agent's status for a request that it cannot forward to a server.
const RPC_FAILED: u16 = 500;

pub(super) struct Consul;

impl Driver for Consul {
    fn can_answer(&self, _: Question) -> bool {
        true
    }

    fn query(&self, endpoint: &Endpoint) -> Result<Answer, QueryError> {
        // With ACLs, a client agent may need a server for any API request, so those cannot show whether it is live.
        get(endpoint, "/")?;
        live_answer(endpoint, |answer| {
            read_role(endpoint, answer)?;
            if endpoint.evidence.is_active() {
                read_quorum(endpoint, answer)?;
                if answer.quorum == Quorum::Yes {
                    answer.leader = known_leader(endpoint)?;
                }
            } else if answer.voter == Some(false) {
                answer.quorum = Quorum::Unknown("a passive check does not make a client agent query a server".into());
            } else {
                answer.leader = known_leader(endpoint)?;
                answer.quorum = Quorum::by_known_leader(answer.leader.is_some());
            }
            Ok(())
        })
    }

    fn default_ports(&self) -> DefaultPorts {
        DefaultPorts { client: Some(8500), peer: Some(DEFAULT_RAFT_PORT) }
    }

    fn credentials_from_env(&self) -> Option<Credentials> {
        let token = std::env::var("CONSUL_HTTP_TOKEN").ok()?.trim().to_owned();
        (!token.is_empty()).then_some(Credentials { user: None, password: token })
    }
}

/// Repeats a refused request without the token, which may belong to another cluster.
fn get_with_token(endpoint: &Endpoint, path: &str) -> Result<Response, QueryError> {
    if let Some(credentials) = &endpoint.access.credentials {
        let response = get_with(endpoint, path, &[("x-consul-token", &credentials.password)])?;
        if response.status != FORBIDDEN {
            return Ok(response);
        }
    }
    get(endpoint, path)
}

fn read_role(endpoint: &Endpoint, answer: &mut Answer) -> Result<(), QueryError> {
    let response = get_with_token(endpoint, "/v1/agent/self")?;
    if response.status == FORBIDDEN {
        answer.voter = is_server(endpoint)?;
    } else {
        let agent: Value = response.json()?;
        answer.voter = agent["Config"]["Server"].as_bool();
        answer.term = agent["Stats"]["raft"]["term"].as_str().and_then(|term| term.parse().ok());
    }
    Ok(())
}

/// Needs no token. The list of peers alone cannot identify a client agent, because a server may advertise any address.
/// But a server always listens on the port that it advertises.
fn is_server(endpoint: &Endpoint) -> Result<Option<bool>, QueryError> {
    let Some(ns) = endpoint.server_ns else { return Ok(None) };
    let response = get(endpoint, "/v1/status/peers")?;
    let mut raft_ports = Vec::new();
    if response.status != RPC_FAILED {
        raft_ports.extend(response.json::<Vec<SocketAddr>>().unwrap_or_default().iter().map(SocketAddr::port));
        // A server that has not joined a cluster lists no peers.
        if raft_ports.is_empty() {
            return Ok(None);
        }
    }
    raft_ports.push(DEFAULT_RAFT_PORT);
    let ports = Snapshot::of(ns).listening_ports().map_err(|error| QueryError::Local(format!("{error:#}")))?;
    let listens_on = |port: &u16| ports.contains(port);
    // Behind a forwarded port, the agent is in another namespace.
    if !listens_on(&endpoint.address.port()) {
        return Ok(None);
    }
    Ok(Some(raft_ports.iter().any(listens_on)))
}

fn known_leader(endpoint: &Endpoint) -> Result<Option<String>, QueryError> {
    let address: String = get(endpoint, "/v1/status/leader")?.json()?;
    Ok(Some(address).filter(|address| !address.is_empty()))
}

/// ACLs filter the result of the read, but do not forbid it.
fn read_quorum(endpoint: &Endpoint, answer: &mut Answer) -> Result<(), QueryError> {
    let response = get_with_token(endpoint, "/v1/catalog/nodes?consistent")?;
    match response.status {
        FORBIDDEN => Err(QueryError::Unexpected(format!("{}; check CONSUL_HTTP_TOKEN", response.summary()))),
        // A rate limit says nothing about the quorum.
        TOO_MANY_REQUESTS => Err(QueryError::Unexpected(response.summary())),
        _ => quorum_by_status(&response, answer),
    }
}
