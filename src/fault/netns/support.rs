//! The kernel features that playdead can do without.

use std::str::FromStr;

use derive_more::Display;
use strum::{EnumIter, IntoEnumIterator, IntoStaticStr};

use crate::fault::joined;

/// An optional nftables feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr, EnumIter, Display)]
#[strum(serialize_all = "kebab-case")]
pub enum Feature {
    /// The netdev egress hook (Linux 5.16) and the `fwd` statement.
    #[display("egress rules")]
    Egress,
    /// Tables that the kernel deletes with their socket (Linux 5.12).
    #[display("owner tables")]
    Owner,
    /// The `socket cgroupv2` match (Linux 5.13).
    #[display("cgroup matches")]
    Cgroup,
    /// The `@ih` payload base (Linux 5.16).
    #[strum(serialize = "inner")]
    #[display("inner payload matches")]
    InnerPayload,
    /// The `socket` expression.
    #[display("socket matches")]
    Socket,
    /// The bridge family.
    #[display("bridge tables")]
    Bridge,
    /// The arp family.
    #[display("ARP tables")]
    Arp,
    /// The `fib` expression in the inet family.
    #[display("route lookups")]
    Fib,
    /// The `dup` statement in the ip and ip6 families.
    #[display("packet copies")]
    Dup,
}

impl Feature {
    /// The features that Linux 5.10 lacks in every configuration.
    const AFTER_5_10: [Self; 4] = [Self::Egress, Self::Owner, Self::Cgroup, Self::InnerPayload];

    /// The name in `PLAYDEAD_KERNEL_LACKS`.
    pub fn name(self) -> &'static str {
        self.into()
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
        Feature::iter().filter(move |feature| !self.has(*feature))
    }
}

/// Parses a comma-separated list of missing features. `all` stands for everything that was added after Linux 5.10.
impl FromStr for KernelSupport {
    type Err = String;

    fn from_str(list: &str) -> Result<Self, String> {
        list.split(',').filter(|name| !name.is_empty()).try_fold(Self::FULL, |support, name| {
            match Feature::iter().find(|feature| feature.name() == name) {
                Some(feature) => Ok(support.without(feature)),
                None if name == "all" => Ok(Feature::AFTER_5_10.into_iter().fold(support, Self::without)),
                None => Err(format!(
                    "unknown feature {name:?}; use all, {}",
                    joined(Feature::iter().map(Feature::name), ", ")
                )),
            }
        })
    }
}

/// Identifies the holder of a fault by its netlink socket, on a kernel without owner tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Display)]
#[display("{port} {inode}")]
pub struct Holder {
    pub port: u32,
    /// Distinguishes the socket from a later one with the same port.
    pub inode: u32,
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
