//! Simulated hosts in network namespaces, running a real etcd cluster. This layer does not depend on faults.
//!
//! There is no state file, so a lab's state is read from the system. Its namespaces are named `LAB-NODE`. The hosts
//! file in `/etc/netns/LAB-NODE` starts with a marker line, and a namespace without that marker is never touched. The
//! lab's processes are those in its namespaces, and a node is plugged in if its port is in the bridge.

mod abandoned;
mod backup;
mod build;
#[cfg(feature = "cli")]
mod certificates;
mod down;
mod etcd;
mod layout;
mod link;
mod nodes;
mod process;
mod proxy;
mod space;
mod status;
mod up;

pub(crate) use abandoned::{OwnerLock, remove_abandoned};
pub(crate) use backup::Backup;
pub(crate) use build::host_name;
#[cfg(feature = "cli")]
pub(crate) use certificates::Certificates;
pub use down::{Removed, down};
pub(crate) use etcd::require_running;
pub use etcd::{EtcdBinary, kill, pause, resume, start, stop};
pub use layout::{DEFAULT_NAME, Layout, MOST_MEMBERS, PRIVATE_PREFIX, Role, check_name};
pub use link::{plug, unplug};
pub(crate) use nodes::split_name;
pub use nodes::{Node, choose, find, labs, log_directory, node, nodes};
pub(crate) use proxy::unset_proxies_in;
pub(crate) use space::{check_disk_space, members_that_fit, require_free_space};
pub use status::{EtcdStatus, NodeStatus, status};
pub use up::{Made, Options, up};
pub(crate) use up::{create_hosts, find_etcd, up_with_flags};
