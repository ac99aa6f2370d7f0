//! Health checks: how one member of each supported system is queried.
//!
//! A new check is a file that implements `Driver`, and an entry in `registry`.

mod answer;
mod consul;
mod driver;
mod endpoint;
mod evidence;
mod http;
mod http_client;
mod nats;
mod presets;
mod registry;
mod sentinel;
mod source_port;
mod tcp;
mod tls;
mod tokens;
mod zookeeper;

pub(super) mod etcd;
pub(super) mod etcd_usage;
pub(super) mod etcd_v2;

pub(crate) use answer::{Answer, Live, Quorum, Replication, Standby};
pub(crate) use driver::Question;
pub(crate) use endpoint::{Access, Credentials, Endpoint, QueryError, first_to_accept};
pub(crate) use evidence::Evidence;
pub(crate) use http::Paths as HttpPaths;
pub(crate) use http_client::get_over;
pub(crate) use registry::Check;
pub(crate) use tls::TlsFiles;
pub(crate) use tokens::TokenCache;
