//! Reads the watches and leases that etcd holds for its clients. etcd does not tell which client has them.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::endpoint::{Endpoint, QueryError};
use super::etcd::{Client, number};
use super::http_client::get;

/// The watches of all clients of one member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watches {
    /// Of the v3 and the v2 API.
    pub(crate) open: u64,
    /// The watch streams and v2 watches that the member's process has ever accepted.
    pub(crate) started: u64,
    /// The watch streams that have been closed, if the member reports that.
    pub(crate) closed: Option<u64>,
    /// The events that it has sent to watches of the v3 API.
    #[serde(default)]
    pub(crate) events: u64,
    /// The messages that it has received on watch streams. Most create a watch, and each gets one response.
    #[serde(default)]
    pub(crate) requests: u64,
    /// Whether `requests` also counts the end of each stream, as it does from etcd 3.6 on.
    pub(crate) counts_stream_ends: bool,
    /// All messages that it has sent on watch streams.
    #[serde(default)]
    pub(crate) responses: u64,
    /// When the member's process started, in Unix time.
    pub(crate) process_start: u64,
    /// Whether it has had a request for the v2 API.
    pub(crate) has_v2_client: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) keys: u64,
    pub(crate) ttl: Duration,
    /// The time since its last renewal, rounded up to a second. A new leader renews every lease.
    pub(crate) age: Duration,
}

impl Watches {
    /// Whether a watch is open that an earlier reading of the same member had not counted.
    pub(crate) fn has_new_since(&self, before: &Self) -> bool {
        let has_started = self.started > before.started || self.process_start != before.process_start;
        self.open > before.open || (self.open > 0 && has_started)
    }
}

pub(crate) fn count_watches(endpoint: &Endpoint) -> Result<Watches, QueryError> {
    let response = get(endpoint, "/metrics")?;
    parse_watches(&response.body).ok_or_else(|| QueryError::Unexpected(response.summary()))
}

/// The puts of the v3 and the v2 API that this member has applied since its start.
pub(crate) fn count_puts(endpoint: &Endpoint) -> Result<u64, QueryError> {
    let response = get(endpoint, "/metrics")?;
    let v2 = metric(&response.body, r#"etcd_debugging_store_writes_total{action="set"}"#).unwrap_or_default();
    let v3 =
        metric(&response.body, "etcd_mvcc_put_total ").ok_or_else(|| QueryError::Unexpected(response.summary()))?;
    Ok(v2 + v3)
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "these metrics are counts and a time")]
fn metric(metrics: &str, prefix: &str) -> Option<u64> {
    let line = metrics.lines().find(|line| line.starts_with(prefix))?;
    // Large numbers have an exponent.
    Some(line.rsplit(' ').next()?.parse::<f64>().ok()? as u64)
}

/// The sum over all status codes.
fn watch_metric(metrics: &str, name: &str) -> Option<u64> {
    let lines =
        metrics.lines().filter(|line| line.starts_with(name) && line.contains(r#"grpc_service="etcdserverpb.Watch""#));
    lines.filter_map(|line| metric(line, name)).reduce(u64::saturating_add)
}

/// The major and the minor version.
fn version(metrics: &str) -> Option<[u64; 2]> {
    let (_, version) = metrics.split_once(r#"etcd_server_version{server_version=""#)?;
    let mut numbers = version.split('.');
    Some([numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?])
}

fn parse_watches(metrics: &str) -> Option<Watches> {
    let optional = |prefix| metric(metrics, prefix).unwrap_or_default();
    Some(Watches {
        open: metric(metrics, "etcd_debugging_mvcc_watcher_total ")? + optional("etcd_debugging_store_watchers "),
        started: watch_metric(metrics, "grpc_server_started_total").unwrap_or_default()
            + optional("etcd_debugging_store_watch_requests_total "),
        closed: watch_metric(metrics, "grpc_server_handled_total"),
        events: optional("etcd_debugging_mvcc_events_total "),
        requests: watch_metric(metrics, "grpc_server_msg_received_total").unwrap_or_default(),
        counts_stream_ends: version(metrics) >= Some([3, 6]),
        responses: watch_metric(metrics, "grpc_server_msg_sent_total").unwrap_or_default(),
        process_start: optional("process_start_time_seconds "),
        has_v2_client: optional("etcd_http_received_total{") > 0,
    })
}

/// The leases that have keys. If etcd refuses to list the keys without a login, each lease counts as having one.
pub(crate) fn list_leases(endpoint: &Endpoint) -> Result<Vec<Lease>, QueryError> {
    let mut client = Client::new(endpoint);
    let list = client.request("/v3/lease/leases", &json!({}))?;
    let mut leases = Vec::new();
    for entry in list["leases"].as_array().into_iter().flatten() {
        let mut read = |keys: bool| client.request("/v3/lease/timetolive", &json!({ "ID": entry["ID"], "keys": keys }));
        leases.extend(match read(true) {
            Err(QueryError::Unexpected(_)) => parse_lease(&read(false)?, Some(1)),
            reply => parse_lease(&reply?, None),
        });
    }
    Ok(leases)
}

fn parse_lease(reply: &Value, assumed_keys: Option<usize>) -> Option<Lease> {
    let keys = reply["keys"].as_array().map(Vec::len).or(assumed_keys)? as u64;
    let ttl = Duration::from_secs(number(&reply["grantedTTL"])?);
    let left = Duration::from_secs(number(&reply["TTL"]).unwrap_or_default());
    Some(Lease { keys, ttl, age: ttl.saturating_sub(left) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_are_read_from_the_metrics() {
        let metrics = r#"# TYPE etcd_debugging_mvcc_watcher_total gauge
etcd_debugging_mvcc_slow_watcher_total 9
etcd_debugging_mvcc_watcher_total 2
etcd_debugging_mvcc_events_total 5
grpc_server_started_total{grpc_method="Watch",grpc_service="grpc.health.v1.Health",grpc_type="server_stream"} 9
grpc_server_started_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 1.000003e+06
grpc_server_msg_received_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 3
grpc_server_msg_sent_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 8
grpc_server_handled_total{grpc_code="Canceled",grpc_method="Watch",grpc_service="etcdserverpb.Watch"} 4
grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV"} 9
grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Watch",grpc_service="etcdserverpb.Watch"} 2
etcd_server_version{server_version="3.5.16"} 1
process_start_time_seconds 1.79869697535e+09"#;
        let v3 = Watches {
            open: 2,
            started: 1_000_003,
            closed: Some(6),
            events: 5,
            requests: 3,
            counts_stream_ends: false,
            responses: 8,
            process_start: 1_798_696_975,
            has_v2_client: false,
        };
        assert_eq!(parse_watches(metrics), Some(v3));
        for version in ["3.6.0-rc.1", "3.7.1", "3.10.0", "4.0.0"] {
            let expected = Watches { counts_stream_ends: true, ..v3 };
            assert_eq!(parse_watches(&metrics.replace("3.5.16", version)), Some(expected));
        }

        let with_v2 =
            format!("{metrics}\netcd_debugging_store_watchers 1\netcd_http_received_total{{method=\"GET\"}} 4");
        assert_eq!(parse_watches(&with_v2), Some(Watches { open: 3, has_v2_client: true, ..v3 }));
        assert_eq!(parse_watches("404 page not found"), None);
    }

    #[test]
    fn a_watch_is_new_if_it_has_started_since_and_is_still_open() {
        let reading = |(open, started, process_start)| Watches { open, started, process_start, ..Watches::default() };
        for (name, before, now, is_new) in [
            ("new", (0, 0, 7), (1, 1, 7), true),
            ("replaces one", (1, 1, 7), (1, 2, 7), true),
            ("old", (1, 1, 7), (1, 1, 7), false),
            ("has ended", (0, 0, 7), (0, 1, 7), false),
            ("on an old stream", (1, 1, 7), (2, 1, 7), true),
            ("after a restart", (1, 5, 7), (1, 1, 9), true),
            ("only a restart", (1, 5, 7), (0, 0, 9), false),
        ] {
            assert_eq!(reading(now).has_new_since(&reading(before)), is_new, "{name}");
        }
    }

    #[test]
    fn only_a_living_lease_with_keys_counts() {
        let lease = |age| Some(Lease { keys: 1, ttl: Duration::from_secs(10), age: Duration::from_secs(age) });
        assert_eq!(parse_lease(&json!({ "TTL": "7", "grantedTTL": "10", "keys": ["aw=="] }), None), lease(3));
        assert_eq!(parse_lease(&json!({ "grantedTTL": "10", "keys": ["aw=="] }), None), lease(10));
        assert_eq!(parse_lease(&json!({ "TTL": "7", "grantedTTL": "10" }), None), None);
        assert_eq!(parse_lease(&json!({ "TTL": "7", "grantedTTL": "10" }), Some(1)), lease(3));
        assert_eq!(parse_lease(&json!({ "TTL": "-1" }), Some(1)), None);
    }
}
