//! How rules tell the sockets of a local process from those of other programs.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;

use crate::fault::text::list::joined;
use crate::fault::{Fault, NetnsFacts};
use crate::id::MarkedPort;

/// Identifies the sockets that a process opens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SocketOwner {
    /// A cgroup that contains no other program.
    Cgroup(ControlGroup),
    /// Processes that playdead has moved to cgroups of their own.
    Moved {
        /// Those cgroups, and the tags of the older sockets.
        program: ProgramSockets,
        /// Whether they had outgoing connections or UDP sockets at the injection.
        connects_out: bool,
        /// Their TCP listeners on a wildcard address. A connection that an older listener accepts has neither the new
        /// cgroup nor the listener's tag, and can have an address that the fault does not list.
        wildcards: Vec<SocketAddr>,
    },
    /// User IDs that no other program in the namespace has.
    Users(Vec<u32>),
    /// User IDs that other programs have too. Only their TCP connections to these endpoints count as the process's.
    SharedUsers(Vec<u32>, BTreeSet<SocketAddr>),
}

impl SocketOwner {
    /// Empty if the sockets are recognized by their user.
    pub fn cgroups(&self) -> &[ControlGroup] {
        match self {
            Self::Cgroup(cgroup) => std::slice::from_ref(cgroup),
            Self::Moved { program, .. } => &program.cgroups,
            Self::Users(_) | Self::SharedUsers(..) => &[],
        }
    }

    /// A number that is the same in all faults on this owner.
    pub fn key(&self) -> u64 {
        if let Some(cgroup) = self.cgroups().first() {
            return cgroup.id;
        }
        let mut hasher = DefaultHasher::new();
        format!("{self:?}").hash(&mut hasher);
        hasher.finish()
    }
}

/// A cgroup (version 2) as rules name it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlGroup {
    /// The inode of its directory.
    pub id: u64,
    /// Its depth below the root.
    pub level: u32,
    /// Its directory below `/sys/fs/cgroup`.
    pub path: String,
}

/// The IDs of the cgroups by which a fault's rules recognize the peers' processes. systemd gives a unit a new cgroup
/// when it restarts, and the rules then miss its outgoing connections.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MatchedCgroups(pub Vec<u64>);

impl MatchedCgroups {
    /// The size of a [`Field`](crate::fault::Field).
    const MAX_BYTES: usize = 126;

    /// `hush` has none, because it expects its process to stop. Nor has a moved server that only accepts connections,
    /// because its ports stay blocked after a restart.
    pub fn of(fault: &Fault, facts: &NetnsFacts) -> Self {
        let peers = match &facts.processes {
            _ if !fault.kind.properties().disrupts_traffic => &[],
            Some(SocketOwner::Moved { connects_out: false, .. }) | None => &[],
            Some(owner) => owner.cgroups(),
        };
        Self::of_cgroups(fault.members.iter().flat_map(|member| &member.cgroups).chain(peers))
    }

    fn of_cgroups<'a>(cgroups: impl Iterator<Item = &'a ControlGroup>) -> Self {
        let mut ids: Vec<_> = cgroups.map(|cgroup| cgroup.id).collect();
        // A cgroup is listed once for each level at which rules look for it.
        ids.dedup();
        Self(ids)
    }

    /// `None` if there are no IDs, or too many to store.
    pub fn to_field(&self) -> Option<String> {
        let text = joined(&self.0, " ");
        (1..=Self::MAX_BYTES).contains(&text.len()).then_some(text)
    }

    /// The inverse of [`to_field`](Self::to_field).
    pub fn from_field(text: &str) -> Self {
        Self(text.split(' ').filter_map(|id| id.parse().ok()).collect())
    }
}

/// The cgroups that playdead has created for the peers' processes, which must last as long as the fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MovedCgroups(MatchedCgroups);

impl MovedCgroups {
    /// Stored if the IDs do not fit into the field.
    const TOO_MANY: &str = "any";

    /// `None` if no process was moved.
    pub fn of(fault: &Fault, facts: &NetnsFacts) -> Option<Self> {
        let members = fault.members.iter().filter(|member| member.is_moved).flat_map(|member| &member.cgroups);
        let peers = match &facts.processes {
            Some(SocketOwner::Moved { program, .. }) => program.cgroups.as_slice(),
            _ => &[],
        };
        let moved = MatchedCgroups::of_cgroups(members.chain(peers));
        if moved.0.is_empty() { None } else { Some(Self(moved)) }
    }

    /// Whether the fault may need the cgroup with this ID.
    pub fn may_include(&self, id: u64) -> bool {
        let Self(MatchedCgroups(ids)) = self;
        ids.is_empty() || ids.contains(&id)
    }

    /// The value of [`Field::Moved`](crate::fault::Field::Moved).
    pub fn to_field(&self) -> String {
        self.0.to_field().unwrap_or_else(|| Self::TOO_MANY.into())
    }

    /// The inverse of [`to_field`](Self::to_field).
    pub fn from_field(text: &str) -> Self {
        Self(MatchedCgroups::from_field(text))
    }
}

/// How rules recognize the sockets of a scope's program or a moved server. The default matches no socket.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProgramSockets {
    /// A socket belongs to the cgroup in which it was opened.
    pub cgroups: Vec<ControlGroup>,
    /// The priorities that identify the sockets which are older than the cgroups.
    pub tags: Vec<u32>,
    /// The older UDP sockets, whose priority an `IP_TOS` message can replace.
    pub udp_ports: Vec<MarkedPort>,
}
