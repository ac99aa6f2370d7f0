//! The kernel features that playdead can do without.

use std::fmt;
use std::str::FromStr;

/// An optional nftables feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// The netdev egress hook (Linux 5.16) and the `fwd` statement.
    Egress,
    /// Tables that the kernel deletes with their socket (Linux 5.12).
    Owner,
    /// The `socket cgroupv2` match (Linux 5.13).
    Cgroup,
    /// The `@ih` payload base (Linux 5.16).
    InnerPayload,
    /// The `socket` expression.
    Socket,
    /// The bridge family.
    Bridge,
    /// The arp family.
    Arp,
    /// The `fib` expression in the inet family.
    Fib,
    /// The `dup` statement in the ip and ip6 families.
    Dup,
}

impl Feature {
    pub const ALL: [Self; 9] = [
        Self::Egress,
        Self::Owner,
        Self::Cgroup,
        Self::InnerPayload,
        Self::Socket,
        Self::Bridge,
        Self::Arp,
        Self::Fib,
        Self::Dup,
    ];

    /// The features that Linux 5.10 lacks in every configuration.
    const AFTER_5_10: [Self; 4] = [Self::Egress, Self::Owner, Self::Cgroup, Self::InnerPayload];

    /// The name in `PLAYDEAD_KERNEL_LACKS`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Egress => "egress",
            Self::Owner => "owner",
            Self::Cgroup => "cgroup",
            Self::InnerPayload => "inner",
            Self::Socket => "socket",
            Self::Bridge => "bridge",
            Self::Arp => "arp",
            Self::Fib => "fib",
            Self::Dup => "dup",
        }
    }

    /// The kernel version and build options that provide the feature.
    pub fn requirement(self) -> &'static str {
        match self {
            Self::Egress => "Linux 5.16, CONFIG_NETFILTER_EGRESS and CONFIG_NFT_FWD_NETDEV",
            Self::Owner => "Linux 5.12",
            Self::Cgroup => "Linux 5.13 and CONFIG_NFT_SOCKET",
            Self::InnerPayload => "Linux 5.16",
            Self::Socket => "CONFIG_NFT_SOCKET",
            Self::Bridge => "CONFIG_NF_TABLES_BRIDGE",
            Self::Arp => "CONFIG_NF_TABLES_ARP",
            Self::Fib => "CONFIG_NFT_FIB_INET",
            Self::Dup => "CONFIG_NFT_DUP_IPV4 and CONFIG_NFT_DUP_IPV6",
        }
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Egress => "egress rules",
            Self::Owner => "owner tables",
            Self::Cgroup => "cgroup matches",
            Self::InnerPayload => "inner payload matches",
            Self::Socket => "socket matches",
            Self::Bridge => "bridge tables",
            Self::Arp => "ARP tables",
            Self::Fib => "route lookups",
            Self::Dup => "packet copies",
        })
    }
}

/// Which optional nftables features the kernel has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KernelSupport {
    /// One bit per [`Feature`].
    missing: u16,
}

impl KernelSupport {
    /// A kernel with every feature.
    pub const FULL: Self = Self { missing: 0 };

    pub fn has(self, feature: Feature) -> bool {
        self.missing & (1 << feature as u8) == 0
    }

    #[must_use]
    pub fn without(self, feature: Feature) -> Self {
        let support = Self { missing: self.missing | (1 << feature as u8) };
        // The cgroup match is a form of the socket expression.
        if feature == Feature::Socket { support.without(Feature::Cgroup) } else { support }
    }

    pub fn missing(self) -> impl Iterator<Item = Feature> {
        Feature::ALL.into_iter().filter(move |feature| !self.has(*feature))
    }
}

/// Parses a comma-separated list of missing features. `all` stands for everything that was added after Linux 5.10.
impl FromStr for KernelSupport {
    type Err = String;

    fn from_str(list: &str) -> Result<Self, String> {
        list.split(',').filter(|name| !name.is_empty()).try_fold(Self::FULL, |support, name| {
            match Feature::ALL.into_iter().find(|feature| feature.name() == name) {
                Some(feature) => Ok(support.without(feature)),
                None if name == "all" => Ok(Feature::AFTER_5_10.into_iter().fold(support, Self::without)),
                None => {
                    Err(format!("unknown feature {name:?}; use all, {}", Feature::ALL.map(Feature::name).join(", ")))
                }
            }
        })
    }
}

/// Identifies the netlink socket that holds a fault on a kernel without owner tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holder {
    pub port: u32,
    /// Distinguishes the socket from a later one with the same port.
    pub inode: u32,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.port, self.inode)
    }
}

impl Holder {
    /// The inverse of `Display`.
    pub fn parse(text: &str) -> Option<Self> {
        let (port, inode) = text.split_once(' ')?;
        Some(Self { port: port.parse().ok()?, inode: inode.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(list: &str) -> Result<Vec<&'static str>, String> {
        Ok(list.parse::<KernelSupport>()?.missing().map(Feature::name).collect())
    }

    #[test]
    fn a_list_names_the_missing_features() {
        assert_eq!(missing(""), Ok(vec![]));
        assert_eq!(missing("arp,egress"), Ok(vec!["egress", "arp"]));
        assert_eq!(missing("socket"), Ok(vec!["cgroup", "socket"]));
        assert_eq!(missing("all,bridge"), Ok(vec!["egress", "owner", "cgroup", "inner", "bridge"]));
        assert!(missing("egres").unwrap_err().contains("unknown feature \"egres\""));
    }
}
