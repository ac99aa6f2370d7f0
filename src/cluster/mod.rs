//! The nodes of a distributed system: where they are now, and how healthy they are.
//!
//! A [`Node`] comes from a `source` and is only an identity. A [`Cluster`] looks up its current namespace and
//! addresses. `health` queries all members with their `check` and combines the answers into a [`Snapshot`].

mod agent;
mod alias;
mod bystander;
mod check;
mod etcd_endpoints;
mod export;
mod group;
mod health;
mod kube;
mod node;
mod peers;
mod ports;
mod remote;
mod resolve;
mod server;
mod session_pool;
mod source;
mod support;
mod via;
mod view;

pub(crate) use agent::{check_from_agent, wait_for_lab, wait_for_members};
pub(crate) use alias::Aliases;
pub(crate) use check::etcd_usage::{Lease, Watches};
pub(crate) use check::{Access, Check, Credentials, Evidence, Live, Question, Quorum, TlsFiles, TokenCache, get_over};
pub(crate) use etcd_endpoints::{ClientEndpoints, EndpointFinder};
pub(crate) use export::ExportedCluster;
pub(crate) use health::{
    EtcdMember, HEALTH_TIMEOUT, HealthQuery, Observer, Role, Snapshot, Vitals, answer_query, check_health,
    check_vitals, poll_health, stateful_set_deadlock, validate_members,
};
pub(crate) use kube::{KubeOptions, KubePod};
pub(crate) use node::{Commands, Node, NodeLocation};
pub(crate) use peers::{resolve_peer, socket_addresses, suggest_container, suggest_nodes};
pub(crate) use remote::LOGIN_TIMEOUT;
pub(crate) use resolve::{Cluster, OtherNames, Presence, ResolvedNode};
pub(crate) use source::{
    CheckChoice, EtcdCluster, EtcdRoutes, KubeSource, Lines, MemberSource, NamedSelector, Nodes, NodesFile, add_node,
    choose_checks, directory_of, in_file, is_compose, lab_nodes, parse_toml,
};
pub(crate) use via::{Via, script};
pub(crate) use view::{PeerReachability, View};
