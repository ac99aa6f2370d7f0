//! Health checks: how one member of each supported system is queried.
//!
//! To add a check:
//!
//! 1. For an HTTP service, add a `Preset` to `presets.rs`, or use `http::live_answer` if a preset is not enough. For
//!    another protocol, implement `Driver` and connect through `Endpoint`, which handles deadlines and TLS.
//! 2. Return `QueryError::Unexpected` for a reply that you cannot parse, because "no" would make a `no-quorum`
//!    assertion pass falsely. Skip requests that take part in the protocol when `Endpoint::evidence` is passive.
//! 3. Add a `Check` variant in `registry.rs`. Its name in kebab case becomes the value in the nodes file.
//! 4. So that playdead finds the members and their ports, extend `PROGRAMS` in `server/mod.rs`, `keys` in
//!    `server/settings.rs` and `IMAGES` in `source/detect.rs`.
//! 5. Test against a real server in `tests/services/systems.sh` and `tests/services/rig/systems.sh`, and add its
//!    package to `scripts/provision`.
//! 6. Update `docs/clusters.md#nodes-file` and the help of `quorum`.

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
