//! The fault model: what fails, where and for how long. This layer does no I/O and reads no clock.

mod bounds;
mod flap;
mod kind;
mod macs;
mod meta;
mod names;
mod netns;
mod note;
pub(crate) mod partition;
mod peer;
mod request;
mod scope;
mod spec;
pub mod symptoms;
mod text;

pub mod time;
pub mod verb;

pub use bounds::Bounds;
pub use flap::{Edge, FlapSchedule, LatencyStats};
pub use kind::code::Code;
pub use kind::shape::{Percent, Shape, parse_mtu, parse_rate};
pub use kind::{Connections, Direction, Kind, Loss, LossScope, OpenConnections, Proto};
pub use macs::{Mac, MacAddresses};
pub use meta::{Field, Meta, marked_kind};
pub use netns::dead_devices::DeadDevices;
pub use netns::delay_line::{DelayLine, Diversion, Link, LinkKind};
pub use netns::device::Device;
pub use netns::facts::{BridgeReject, Gateway, NetnsFacts, Routing};
pub use netns::other_targets::LeftToOtherTargets;
pub use netns::socket_owner::{ControlGroup, MatchedCgroups, MovedCgroups, ProgramSockets, SocketOwner};
pub use netns::support::{Feature, Holder, KernelSupport};
pub(crate) use note::{Note, NoteKind};
pub use partition::{Partition, Split};
pub(crate) use peer::UNNAMED;
pub use peer::{
    Host, IMPLIED, Members, PeerSpec, Ports, ResolvedPeer, checked, is_single, list_peer_names, list_peers, meet,
    named, parse_peers,
};
pub(crate) use peer::{PeerIndex, deserialize_peers, has_endpoint, has_host, parse_endpoint};
pub(crate) use request::ResolvedRequest;
pub use request::{FaultRequest, Overrides, PartitionRequest, Sides, parse_hosts, parse_names_or_peers, same_family};
pub use scope::{Contact, ProgramScope, ResolvedScope};
pub(crate) use spec::without_zone;
pub use spec::{
    CHECK_PORTS, Fault, HEALTH_CHECK_PORTS, HitCheck, Lifetime, Member, Name, PartitionExtent, VERIFICATION_PORTS,
};
pub(crate) use text::list::{EMPTY_ENTRY, Texts, deserialize_list, joined, list_at_most, parse_list, short_list};
pub use text::place::in_place;
