//! The names in a scenario whose nodes are known only when their step starts.

use strum::IntoStaticStr;

use crate::cluster::Role;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::scenario) enum Alias {
    Role(Role),
    Side(Side),
}

/// The members on one side of the active partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub(in crate::scenario) enum Side {
    /// The group with more than half of all voters.
    Majority,
    /// All other groups.
    Minority,
}

impl Side {
    pub(in crate::scenario) fn name(self) -> &'static str {
        self.into()
    }
}

impl Alias {
    pub(in crate::scenario) const FOLLOWERS: Self = Self::Role(Role::Followers);
    pub(in crate::scenario) const ALL: [Self; 5] = [
        Self::Role(Role::Leader),
        Self::Role(Role::Follower),
        Self::FOLLOWERS,
        Self::Side(Side::Majority),
        Self::Side(Side::Minority),
    ];

    pub(in crate::scenario) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|alias| alias.name() == name)
    }

    pub(in crate::scenario) fn name(self) -> &'static str {
        match self {
            Self::Role(role) => role.name(),
            Self::Side(side) => side.name(),
        }
    }

    /// Whether the name is never that of a host or a plain word to pick. In stored files, the others may be.
    pub(in crate::scenario) fn is_reserved(self) -> bool {
        matches!(self, Self::Role(Role::Leader | Role::Follower))
    }
}
