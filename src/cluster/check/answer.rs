//! The result of a health check. Every question has three answers: yes, no and unknown.
//!
//! "No" needs evidence from the member or the network. A query that could not be made or understood is "unknown".

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::endpoint::QueryError;
use super::evidence::Evidence;
use crate::id::Inode;

/// Whether a member's process responds. The text is the reason, for display only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "answer", content = "why")]
pub(crate) enum Live {
    Yes,
    /// Only its peer port responds, as with an etcd that has restarted and has not yet found a quorum.
    PeerPort,
    No(String),
    Unknown(String),
}

/// Whether the cluster has a quorum that includes a member. The text is the reason, for display only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "answer", content = "why")]
pub(crate) enum Quorum {
    Yes,
    No(String),
    Unknown(String),
}

/// What one member reported. It refers to other members by id, name or `IP:PORT`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Answer {
    pub(crate) live: Live,
    pub(crate) quorum: Quorum,
    /// The member's own id in the cluster.
    pub(crate) id: Option<String>,
    pub(crate) cluster_id: Option<String>,
    pub(crate) leader: Option<String>,
    /// What `leader` resolves to where the member runs, if it is a host name.
    pub(crate) leader_addresses: Vec<SocketAddr>,
    /// The term or epoch of that leader.
    pub(crate) term: Option<u64>,
    /// Whether the member counts towards a quorum.
    pub(crate) voter: Option<bool>,
    /// The members that it knows to have no vote.
    pub(crate) non_voters: Vec<String>,
    /// The cluster's member list, with the references of each entry. Empty if the member has none to report.
    pub(crate) members: Vec<Vec<String>>,
    /// Whether the cluster no longer lists this member. This is concluded from the answers of the others.
    pub(crate) is_removed: bool,
    /// Those of the node's ports that are open for UDP, but not for TCP. Only its own namespace shows them.
    pub(crate) udp_ports: Vec<u16>,
    /// The sockets that listen on the node's ports. Only its own namespace shows them.
    pub(crate) listeners: Option<Vec<Inode>>,
    pub(crate) replication: Option<Replication>,
    /// Its quorum answer may come from a cache, and counts only while the member reaches the leader.
    pub(crate) must_reach_leader: bool,
    /// The alarms that make the member reject writes although it has a quorum.
    pub(crate) alarms: Vec<String>,
    pub(crate) evidence: Evidence,
}

/// The state of a PostgreSQL server's replication.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replication {
    /// The end of the write-ahead log that the server has written or received.
    pub(crate) position: Option<u64>,
    /// Whether the server itself reports that it streams from another. Patroni before 3.0.4 never does.
    pub(crate) is_streaming: bool,
    /// The clients that stream from this server.
    pub(crate) standbys: Vec<Standby>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standby {
    pub(crate) name: String,
    /// `None` for a Unix socket.
    pub(crate) address: Option<IpAddr>,
}

impl Answer {
    pub(crate) fn new(live: Live, quorum: Quorum) -> Self {
        Self {
            live,
            quorum,
            id: None,
            cluster_id: None,
            leader: None,
            leader_addresses: Vec::new(),
            term: None,
            voter: None,
            non_voters: Vec::new(),
            members: Vec::new(),
            is_removed: false,
            udp_ports: Vec::new(),
            listeners: None,
            replication: None,
            must_reach_leader: false,
            alarms: Vec::new(),
            evidence: Evidence::Passive,
        }
    }

    pub(crate) fn down(reason: String) -> Self {
        Self::new(Live::No(reason.clone()), Quorum::No(reason))
    }

    pub(crate) fn unknown(reason: String) -> Self {
        Self::new(Live::Unknown(reason.clone()), Quorum::Unknown(reason))
    }

    /// The answer when the first request to a member fails.
    pub(crate) fn from_error(error: &QueryError) -> Self {
        let reason = error.to_string();
        match error {
            QueryError::Refused | QueryError::Unreachable(_) | QueryError::Timeout(_) => Self::down(reason),
            QueryError::Tls(_) | QueryError::Unexpected(_) => Self::new(Live::Yes, Quorum::Unknown(reason)),
            QueryError::Closed(_) | QueryError::Local(_) => Self::unknown(reason),
        }
    }
}

impl Quorum {
    /// The passive answer of a Raft member, which forgets its leader after an election timeout without contact.
    pub(super) fn by_known_leader(knows_leader: bool) -> Self {
        if knows_leader { Self::Yes } else { Self::No("the member knows no leader".into()) }
    }

    /// The answer when the request that tests the quorum fails. A local error stays an error.
    pub(super) fn from_error(error: QueryError) -> Result<Self, QueryError> {
        if matches!(error, QueryError::Local(_)) { Err(error) } else { Ok(Answer::from_error(&error).quorum) }
    }
}
