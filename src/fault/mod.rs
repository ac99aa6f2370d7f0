//! The fault model: what fails, where and for how long. This layer does no I/O and reads no clock.

mod as_text;
mod bounds;
mod code;
mod companion;
mod delay_line;
mod device;
mod every_variant;
mod flap;
mod kind;
mod list;
mod meta;
mod netns_facts;
mod partition;
mod peer;
mod place;
mod request;
mod shape;
mod socket_owner;
mod spec;
mod support;

pub mod expect;
pub mod observation;
pub(crate) mod shares;
pub mod signature;
pub mod time;
mod twin;
pub mod verb;
pub mod verdict;

pub use bounds::Bounds;
pub use code::Code;
pub use delay_line::{DelayLine, Diversion, Link, LinkKind};
pub use device::Device;
pub use flap::{Edge, FlapSchedule, LatencyStats};
pub use kind::{Connections, Direction, Kind, Loss, LossScope, OpenConnections, Proto};
pub(crate) use list::{deserialize_list, parse_list};
pub use meta::{Field, Meta, marked_kind};
pub use netns_facts::{BridgeReject, Gateway, NetnsFacts, Routing};
pub use partition::{Partition, Split};
pub use peer::{
    Host, IMPLIED, Members, PeerSpec, Ports, ResolvedPeer, checked, is_single, list_peer_names, list_peers, meet,
    named, parse_peers,
};
pub(crate) use peer::{deserialize_peers, has_host, parse_endpoint};
pub use place::in_place;
pub use request::{
    FaultRequest, Overrides, PartitionRequest, Sides, parse_names_or_peers, parse_prefixes, same_family,
};
pub use shape::{Percent, Shape, parse_mtu, parse_rate};
pub use socket_owner::{ControlGroup, SocketOwner};
pub use spec::{Fault, Lifetime, Member, Name, PartitionExtent};
pub use support::{Feature, Holder, KernelSupport};
