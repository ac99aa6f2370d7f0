//! The HTTP checks of Consul, CockroachDB, Patroni and NATS.

use serde_json::Value;

use super::answer::{Answer, Quorum};
use super::driver::{DefaultPorts, Question};
use super::endpoint::QueryError;
use super::http::{Preset, leader_by_status, live_by_status, quorum_by_status};
use super::http_client::Response;

/// Only a consistent read proves a quorum. `/v1/status/leader` also returns 200 on an isolated server, and
/// `/v1/operator/autopilot/health` returns 429 on a working majority.
pub(super) const CONSUL: Preset = Preset {
    ports: DefaultPorts { client: Some(8500), peer: Some(8300) },
    questions: &[Question::Quorum, Question::Leader, Question::Voter],
    requests: &[
        ("/v1/agent/self", consul_agent),
        ("/v1/catalog/nodes?consistent", consul_read),
        ("/v1/status/leader", consul_leader),
    ],
};

fn consul_agent(response: &Response, answer: &mut Answer) -> Result<(), QueryError> {
    // ACLs hide this endpoint, but not the other two.
    if response.status != 403 {
        let agent: Value = response.json()?;
        answer.voter = agent["Config"]["Server"].as_bool();
        answer.term = agent["Stats"]["raft"]["term"].as_str().and_then(|term| term.parse().ok());
    }
    Ok(())
}

fn consul_read(response: &Response, answer: &mut Answer) -> Result<(), QueryError> {
    // A rate limit says nothing about the quorum.
    if response.status == 429 {
        return Err(QueryError::Unexpected(response.summary()));
    }
    quorum_by_status(response, answer)
}

fn consul_leader(response: &Response, answer: &mut Answer) -> Result<(), QueryError> {
    answer.leader = Some(response.json::<String>()?).filter(|address| !address.is_empty());
    Ok(())
}

/// Each range has its own leader, so the cluster has none. A draining node is not ready either.
pub(super) const COCKROACHDB: Preset = Preset {
    ports: DefaultPorts { client: Some(8080), peer: Some(26257) },
    questions: &[Question::Quorum],
    requests: &[("/health", live_by_status), ("/health?ready=1", quorum_by_status)],
};

/// Patroni leaves consensus to its DCS, so a member has a quorum while it reaches the DCS and the leader.
pub(super) const PATRONI: Preset = Preset {
    ports: DefaultPorts { client: Some(8008), peer: Some(8008) },
    questions: &[Question::Quorum, Question::Leader],
    requests: &[("/liveness", live_by_status), ("/patroni", patroni_status), ("/leader", leader_by_status)],
};

/// Patroni's default `loop_wait` plus its default `retry_timeout`.
const PATRONI_MAX_AGE_SECONDS: i64 = 20;

fn patroni_status(response: &Response, answer: &mut Answer) -> Result<(), QueryError> {
    let status: Value = response.json()?;
    let (Some(seen), Some(now)) = (status["dcs_last_seen"].as_i64(), response.date) else {
        return Err(QueryError::Unexpected("/patroni returned no dcs_last_seen or no Date header".into()));
    };
    let age = now.as_second().saturating_sub(seen);
    answer.quorum = if age > PATRONI_MAX_AGE_SECONDS {
        Quorum::No(format!("the DCS was last reached {age} s ago"))
    } else if status["cluster_unlocked"] == true {
        Quorum::No("no member holds the leader lock".into())
    } else {
        Quorum::Yes
    };
    answer.term = status["timeline"].as_u64();
    // `dcs_last_seen` stays recent while a replica reaches an etcd member, even one without a quorum.
    answer.must_reach_leader = true;
    Ok(())
}

/// The quorum and leader are those of the JetStream meta group.
pub(super) const NATS: Preset = Preset {
    ports: DefaultPorts { client: Some(8222), peer: Some(6222) },
    questions: &[Question::Quorum, Question::Leader, Question::Voter],
    requests: &[("/varz", nats_server), ("/healthz", quorum_by_status), ("/jsz", nats_leader)],
};

fn nats_server(response: &Response, answer: &mut Answer) -> Result<(), QueryError> {
    let server: Value = response.json()?;
    let name =
        server["server_name"].as_str().ok_or_else(|| QueryError::Unexpected("/varz returned no server_name".into()))?;
    // If the server gets its first request for `/varz` while it is starting, it never reports `config`.
    let has_jetstream = ["config", "stats"].iter().any(|key| server["jetstream"][key].is_object());
    (answer.id, answer.voter) = (Some(name.to_owned()), Some(has_jetstream));
    // Without JetStream, `/healthz` always returns 200.
    if has_jetstream { Ok(()) } else { Err(QueryError::Unexpected("JetStream is disabled".into())) }
}

fn nats_leader(response: &Response, answer: &mut Answer) -> Result<(), QueryError> {
    answer.leader = response.json::<Value>()?["meta_cluster"]["leader"].as_str().map(str::to_owned);
    Ok(())
}
