//! The etcd check.
//!
//! A member reports its status even without a quorum, so only a linearizable read proves one. The check prefers the
//! JSON gateway of the v3 API. If the gateway is off or refuses a request, it uses `/metrics` and `/health`, which need
//! no credentials.
//!
//! A passive check only asks whether the member knows a leader. It does not log in, because that is a Raft proposal.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use std::{env, thread};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use super::answer::{Answer, Live, Quorum};
use super::driver::{DefaultPorts, Driver, Question};
use super::endpoint::{Access, Credentials, Endpoint, QueryError};
use super::evidence::Evidence;
use super::http_client::{Response, get, post};

const DEFAULT_PEER_PORT: u16 = 2380;
/// The gateway's status for "no leader", "leader changed" and "request timed out".
const UNAVAILABLE: u16 = 503;
const NOT_FOUND: u16 = 404;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Etcd;

impl Driver for Etcd {
    fn can_answer(&self, _: Question) -> bool {
        true
    }

    fn query(&self, endpoint: &Endpoint) -> Result<Answer, QueryError> {
        let mut client = Client::new(endpoint);
        let mut status = client.status()?;
        let mut members = client.gateway_members().unwrap_or_default();
        let quorum = if status.is_learner {
            Quorum::Unknown("learners do not serve linearizable reads".into())
        } else if endpoint.evidence == Evidence::Passive {
            Quorum::by_known_leader(status.has_leader)
        } else {
            let quorum = client.quorum().or_else(Quorum::from_error)?;
            // The read may have waited for an election.
            if quorum == Quorum::Yes {
                status = client.status()?;
                if !client.has_gateway {
                    status.alarms = client.health_alarms()?;
                }
                if members.is_empty() {
                    members = client.peer_port_members(&status.id).unwrap_or_default();
                }
            }
            quorum
        };
        Ok(Answer {
            id: Some(status.id),
            cluster_id: status.cluster_id,
            leader: status.leader,
            term: status.term,
            voter: Some(!status.is_learner),
            non_voters: members.iter().filter(|member| member.is_learner).flat_map(Member::references).collect(),
            alarms: status.alarms,
            members: members.iter().map(|member| member.references().collect()).collect(),
            ..Answer::new(Live::Yes, quorum)
        })
    }

    fn default_ports(&self) -> DefaultPorts {
        DefaultPorts { client: Some(2379), peer: Some(DEFAULT_PEER_PORT) }
    }

    /// After a restart, a member serves only its peer port until it has found a quorum.
    fn responds_to_peers(&self, endpoint: &Endpoint) -> bool {
        match get_from_peer_port(endpoint, "/version") {
            Ok(response) => response.status == 200,
            Err(error) => matches!(error, QueryError::Tls(_)),
        }
    }

    fn credentials_from_env(&self) -> Option<Credentials> {
        let user = env::var("ETCDCTL_USER").ok().filter(|user| !user.is_empty())?;
        let password = env::var("ETCDCTL_PASSWORD").ok().filter(|password| !password.is_empty());
        let (user, password) = match &password {
            Some(password) => (user.as_str(), password.as_str()),
            None => user.split_once(':').unwrap_or((&user, "")),
        };
        Some(Credentials { user: Some(user.to_owned()), password: password.to_owned() })
    }
}

/// A member may use TLS only for clients.
fn get_from_peer_port(endpoint: &Endpoint, path: &str) -> Result<Response, QueryError> {
    match get(endpoint, path) {
        Err(error @ (QueryError::Tls(_) | QueryError::Closed(_))) if endpoint.access.tls.is_some() => {
            get(&Endpoint { access: &Access::default(), ..*endpoint }, path).map_err(|_| error)
        }
        response => response,
    }
}

/// A member's own state. Ids are hexadecimal, as `etcdctl` prints them.
pub(crate) struct Status {
    pub(crate) id: String,
    /// Only the gateway reports this.
    pub(crate) cluster_id: Option<String>,
    /// Without the gateway, only the leader itself reports this.
    pub(crate) leader: Option<String>,
    has_leader: bool,
    term: Option<u64>,
    is_learner: bool,
    /// Only the gateway reports these.
    alarms: Vec<String>,
}

/// An entry of the member list, from the gateway or from the peer port.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Member {
    #[serde(alias = "ID", deserialize_with = "deserialize_id")]
    pub(crate) id: String,
    pub(crate) name: String,
    #[serde(rename = "clientURLs")]
    pub(crate) client_urls: Vec<String>,
    #[serde(rename = "peerURLs")]
    pub(crate) peer_urls: Vec<String>,
    #[serde(rename = "isLearner")]
    pub(crate) is_learner: bool,
}

impl Member {
    /// The ways to recognise the member among the nodes, even while it is down.
    fn references(&self) -> impl Iterator<Item = String> {
        let addresses = self.peer_urls.iter().map(|url| authority(url).to_owned());
        [self.id.clone(), self.name.clone()].into_iter().chain(addresses)
    }
}

/// The `HOST:PORT` of an advertised URL.
fn authority(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/')
}

/// The gateway writes 64-bit numbers as strings, and omits zeros.
pub(super) fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok()).filter(|number| *number != 0)
}

fn hex_id(value: &Value) -> Option<String> {
    number(value).map(|id| format!("{id:x}"))
}

/// A status lists an alarm among its errors, as `memberID:1 alarm:NOSPACE`.
fn alarm_names(errors: &Value) -> Vec<String> {
    let errors = errors.as_array().into_iter().flatten().filter_map(Value::as_str);
    let names = errors.filter_map(|error| error.split_once("alarm:")).map(|(_, name)| name.trim().to_owned());
    names.collect::<BTreeSet<_>>().into_iter().collect()
}

fn deserialize_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    hex_id(&Value::deserialize(deserializer)?).ok_or_else(|| serde::de::Error::custom("invalid member id"))
}

/// Requests to the client port of one member.
pub(crate) struct Client<'a> {
    endpoint: &'a Endpoint<'a>,
    /// Why logging in failed. It is tried only once.
    login_error: Option<QueryError>,
    has_gateway: bool,
}

impl<'a> Client<'a> {
    pub(crate) fn new(endpoint: &'a Endpoint<'a>) -> Self {
        Self { endpoint, login_error: None, has_gateway: true }
    }

    pub(crate) fn status(&mut self) -> Result<Status, QueryError> {
        match self.gateway_status() {
            Err(refusal @ QueryError::Unexpected(_)) => {
                self.has_gateway = false;
                parse_metrics(&get(self.endpoint, "/metrics").map_err(suggest_http_port)?.body).ok_or(refusal)
            }
            status => status.map_err(suggest_http_port),
        }
    }

    fn gateway_status(&mut self) -> Result<Status, QueryError> {
        let status: Value = parse(&self.call("/v3/maintenance/status", "{}")?)?;
        Ok(Status {
            id: hex_id(&status["header"]["member_id"])
                .ok_or_else(|| QueryError::Unexpected("the server is not etcd".into()))?,
            cluster_id: hex_id(&status["header"]["cluster_id"]),
            leader: hex_id(&status["leader"]),
            has_leader: number(&status["leader"]).is_some(),
            term: number(&status["raftTerm"]),
            is_learner: status["isLearner"] == true,
            alarms: alarm_names(&status["errors"]),
        })
    }

    pub(crate) fn members(&mut self, own_id: &str) -> Result<Vec<Member>, QueryError> {
        let error = match self.gateway_members() {
            Ok(members) => return Ok(members),
            Err(error) => error,
        };
        match (self.peer_port_members(own_id), error) {
            (Some(members), _) => Ok(members),
            (None, QueryError::Unexpected(reason)) => {
                Err(QueryError::Unexpected(format!("{reason}, or list the members in a file for --nodes")))
            }
            (None, error) => Err(error),
        }
    }

    /// Without the gateway, only the peer port has the list. That port is guessed, so the list must contain `own_id`.
    fn peer_port_members(&self, own_id: &str) -> Option<Vec<Member>> {
        let client = self.endpoint.address;
        let from_port = |port: u16| {
            let endpoint = Endpoint { address: SocketAddr::new(client.ip(), port), ..*self.endpoint };
            let members: Vec<Member> = get_from_peer_port(&endpoint, "/members").ok()?.json().ok()?;
            let has_own_id = members.iter().any(|member| member.id == own_id);
            has_own_id.then_some(members)
        };
        let mut ports = vec![client.port().saturating_add(1), DEFAULT_PEER_PORT];
        ports.dedup();
        ports.into_iter().find_map(from_port)
    }

    fn gateway_members(&mut self) -> Result<Vec<Member>, QueryError> {
        #[derive(Deserialize)]
        struct List {
            members: Vec<Member>,
        }
        let response = self.call("/v3/cluster/member/list", "{}")?;
        require_gateway(&response)?;
        parse(&response).map(|List { members }| members)
    }

    fn quorum(&mut self) -> Result<Quorum, QueryError> {
        if self.has_gateway {
            match self.linearizable_read() {
                Err(QueryError::Unexpected(_)) => {}
                quorum => return quorum,
            }
        }
        // An alarm also makes a member unhealthy, but does not affect the quorum.
        let response = get(self.endpoint, "/health?exclude=NOSPACE&exclude=CORRUPT")?;
        match response.json::<Value>()?["health"].as_str() {
            Some("true") => Ok(Quorum::Yes),
            Some("false") => Ok(Quorum::No(format!("/health returned {}", response.status))),
            _ => Err(QueryError::Unexpected(response.summary())),
        }
    }

    /// The alarms of a member that has a quorum, without the gateway. Before etcd 3.5, `/health` does not name them.
    fn health_alarms(&self) -> Result<Vec<String>, QueryError> {
        let is_healthy = get(self.endpoint, "/health")?.json::<Value>()?["health"] == "true";
        Ok(if is_healthy { Vec::new() } else { vec!["NOSPACE or CORRUPT".into()] })
    }

    /// Reads the key `"\0"`, which does not exist. Retries until the timeout, because an election interrupts reads.
    fn linearizable_read(&mut self) -> Result<Quorum, QueryError> {
        let deadline = Instant::now() + self.endpoint.timeout;
        loop {
            let response = self.call("/v3/kv/range", r#"{"key":"AA=="}"#)?;
            match parse::<IgnoredAny>(&response) {
                Ok(_) => return Ok(Quorum::Yes),
                Err(error) if response.status != UNAVAILABLE => return Err(error),
                Err(error) if Instant::now() >= deadline => return Ok(Quorum::No(error.to_string())),
                Err(_) => thread::sleep(RETRY_PAUSE),
            }
        }
    }

    pub(crate) fn move_leader(&mut self, successor: u64) -> Result<(), QueryError> {
        self.request("/v3/maintenance/transfer-leadership", &json!({ "targetID": successor.to_string() })).map(drop)
    }

    pub(crate) fn request(&mut self, path: &str, body: &Value) -> Result<Value, QueryError> {
        let response = self.call(path, &body.to_string())?;
        require_gateway(&response)?;
        parse(&response)
    }

    /// Sends a gateway request, and logs in if the server demands it.
    fn call(&mut self, path: &str, body: &str) -> Result<Response, QueryError> {
        let tokens = &self.endpoint.access.tokens;
        let token = tokens.lock().get(&self.endpoint.address).cloned();
        let response = post(self.endpoint, path, body, token.as_deref());
        if matches!(response, Err(QueryError::Timeout(_))) {
            tokens.handle_timeout(self.endpoint.address);
        }
        let response = response?;

        // The status for a missing or expired token depends on the request and on the version of etcd.
        if !matches!(response.status, 400 | 401 | 500) {
            return Ok(response);
        }
        tokens.lock().remove(&self.endpoint.address);
        let credentials = self.endpoint.access.credentials.as_ref().filter(|_| self.endpoint.evidence.is_active());
        let Some(credentials) = credentials else {
            let hint = "if auth is enabled, set ETCDCTL_USER and ETCDCTL_PASSWORD";
            return Err(QueryError::Unexpected(format!("{}; {hint}", refusal(&response))));
        };
        let token = self.login_error.clone().map_or_else(|| self.log_in(credentials), Err);
        let token = token.inspect_err(|error| self.login_error = Some(error.clone()))?;
        tokens.lock().insert(self.endpoint.address, token.clone());
        post(self.endpoint, path, body, Some(&token))
    }

    fn log_in(&self, credentials: &Credentials) -> Result<String, QueryError> {
        #[derive(Deserialize)]
        struct Login {
            token: String,
        }
        let body = json!({ "name": credentials.user, "password": credentials.password }).to_string();
        let login = post(self.endpoint, "/v3/auth/authenticate", &body, None).and_then(|response| parse(&response));
        login.map(|Login { token }| token).map_err(|error| QueryError::Unexpected(format!("cannot log in: {error}")))
    }
}

fn parse<T: DeserializeOwned>(response: &Response) -> Result<T, QueryError> {
    if response.status == 200 { response.json() } else { Err(QueryError::Unexpected(refusal(response))) }
}

/// Only for a server that is known to be etcd. The gateway's own 404, as for an unknown lease, is JSON.
fn require_gateway(response: &Response) -> Result<(), QueryError> {
    if response.status != NOT_FOUND || response.json::<IgnoredAny>().is_ok() {
        return Ok(());
    }
    // etcd 3.4 turns the gateway on by default only if it has no configuration file.
    Err(QueryError::Unexpected(format!(
        "etcd's JSON gateway is off ({}); set enable-grpc-gateway to true in etcd's configuration",
        response.summary()
    )))
}

fn refusal(response: &Response) -> String {
    match response.json::<Value>().unwrap_or_default()["message"].as_str() {
        Some(message) => message.trim_start_matches("etcdserver: ").to_owned(),
        None => format!("no usable etcd gateway: {}", response.summary()),
    }
}

/// A client port that speaks only gRPC replies with an HTTP/2 frame, or closes the connection.
fn suggest_http_port(mut error: QueryError) -> QueryError {
    if let QueryError::Closed(text) | QueryError::Unexpected(text) = &mut error {
        text.push_str("; if etcd runs with --listen-client-http-urls, use that port");
    }
    error
}

fn parse_metrics(metrics: &str) -> Option<Status> {
    let after = |prefix: &str| metrics.lines().find_map(|line| line.strip_prefix(prefix));
    let id = after("etcd_server_id{server_id=\"")?.split('"').next()?.to_owned();
    let [is_leader, has_leader, is_learner] =
        ["is_leader", "has_leader", "is_learner"].map(|gauge| after(&format!("etcd_server_{gauge} ")) == Some("1"));
    Some(Status {
        leader: if is_leader { Some(id.clone()) } else { None },
        id,
        cluster_id: None,
        has_leader,
        term: None,
        is_learner,
        alarms: Vec::new(),
    })
}
