//! The HTTP checks of CockroachDB and Patroni.

use serde_json::Value;

use super::answer::{Answer, Quorum, Replication, Standby};
use super::driver::{DefaultPorts, Question};
use super::endpoint::QueryError;
use super::http::{Preset, leader_by_status, live_by_status, quorum_by_status};
use super::http_client::Response;

/// Each range has its own leader, so the cluster has none. A draining node is not ready either.
pub(super) const COCKROACHDB: Preset = Preset {
    ports: DefaultPorts { client: Some(8080), peer: Some(26257) },
    questions: &[Question::Quorum],
    requests: &[("/health", live_by_status), ("/health?ready=1", quorum_by_status)],
};

/// Patroni leaves consensus to its DCS, so a running member has a quorum while it reaches the DCS and the leader. In
/// failsafe mode, the consent of all members replaces the DCS.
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
    answer.quorum = patroni_quorum(&status, now.as_second().saturating_sub(seen));
    answer.term = status["timeline"].as_u64();
    answer.replication = Some(patroni_replication(&status));
    // `dcs_last_seen` stays recent while a replica reaches an etcd member, even one without a quorum. Failsafe mode
    // stays active on a replica for `ttl` seconds after the primary's last call.
    answer.must_reach_leader = true;
    Ok(())
}

fn patroni_replication(status: &Value) -> Replication {
    let positions = ["location", "received_location", "replayed_location"].map(|key| status["xlog"][key].as_u64());
    let mut standbys = Vec::new();
    for sender in status["replication"].as_array().into_iter().flatten() {
        if sender["state"] == "streaming" {
            let name = sender["application_name"].as_str().unwrap_or_default().to_owned();
            let address = sender["client_addr"].as_str().and_then(|address| address.parse().ok());
            standbys.push(Standby { name, address });
        }
    }
    Replication {
        position: positions.into_iter().flatten().max(),
        is_streaming: status["replication_state"] == "streaming",
        standbys,
    }
}

/// `age` is the number of seconds since the member last reached the DCS.
fn patroni_quorum(status: &Value, age: i64) -> Quorum {
    let lost_dcs = if status["failsafe_mode_is_active"] == true {
        None
    } else if age > PATRONI_MAX_AGE_SECONDS {
        Some(format!("the DCS was last reached {age} s ago"))
    } else if status["cluster_unlocked"] == true {
        Some("no member holds the leader lock".to_owned())
    } else {
        None
    };
    // Patroni 4 renamed the role.
    let is_primary = status["role"] == "primary" || status["role"] == "master";
    // The state is "unknown" if PostgreSQL runs but Patroni's own query failed. Other clients may still be served.
    match (status["state"].as_str().unwrap_or("unknown"), lost_dcs) {
        ("running", None) if status["xlog"]["paused"] == true => Quorum::No("the replica has paused WAL replay".into()),
        ("running", None) => Quorum::Yes,
        ("unknown", None) => Quorum::Unknown("Patroni cannot query PostgreSQL".into()),
        // It accepts writes until it is demoted. That never happens in a paused cluster, or if failsafe mode starts.
        ("running" | "unknown", Some(reason)) if is_primary => {
            Quorum::Unknown(format!("{reason}, but PostgreSQL still runs as the primary"))
        }
        ("running" | "unknown", Some(reason)) => Quorum::No(reason),
        (state, _) => Quorum::No(format!("the state of PostgreSQL is {state:?}")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_patroni_primary_that_may_accept_writes_never_gives_no() {
        for (state, role, age, expected) in [
            ("running", "primary", 60, None),
            ("running", "master", 60, None),
            ("unknown", "primary", 60, None),
            ("unknown", "replica", 1, None),
            ("running", "replica", 60, Some(false)),
            ("stopped", "primary", 1, Some(false)),
            ("running", "primary", 1, Some(true)),
        ] {
            let quorum = patroni_quorum(&json!({ "state": state, "role": role }), age);
            let answer = (!matches!(quorum, Quorum::Unknown(_))).then_some(quorum == Quorum::Yes);
            assert_eq!(answer, expected, "{state} {role} {age}");
        }
    }
}
