//! The layout of a lab: its nodes, their names and their addresses. This module does no I/O.
//!
//! Labs are isolated from each other and from the host, so the addresses are the same in every one:
//!
//! | node | on one switch | with a router |
//! | --- | --- | --- |
//! | `etcd1`, `etcd2`, ... | `10.77.0.11`, `fd77::11`, ... | the same |
//! | `agent` | `10.77.0.10`, `fd77::10` | `10.78.0.10`, `fd78::10` |
//! | `router` | | `10.77.0.1`, `fd77::1` and `10.78.0.1`, `fd78::1` |
//! | `switch` | none | none |
//! | `server`, only for `drill --server` | `10.77.0.20`, `fd77::20` | the same |
//! | `copy1` to `copy3`, only for `drill --leads` | `10.77.0.21`, `fd77::21`, ... | the same |

use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Result, ensure};
use derive_more::Display;
use ipnet::IpNet;

/// The lab's name when none is given.
pub const DEFAULT_NAME: &str = "lab";
/// Starts the name of a lab that belongs to one drill. No other command selects such a lab by default, and its members
/// advertise IPv4 addresses instead of names, unless the drill has `--etcd-host-names`.
pub const PRIVATE_PREFIX: &str = "private-drill-";
/// Maximum number of etcd members. More than seven are not useful with etcd.
pub const MOST_MEMBERS: u8 = 9;
/// Maximum number of hosts that `drill --leads` adds to its lab.
const MOST_COPIES: u8 = 3;
const LONGEST_NAME: usize = 32;

/// The role of a node. Its text form is the node's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Display)]
#[display(rename_all = "lowercase")]
pub enum Role {
    /// The bridge that the others are plugged into. It has no addresses.
    Switch,
    /// Forwards between the agent and the switch.
    Router,
    /// The host for clients. The lab starts no process on it.
    Agent,
    /// A member of the etcd cluster, counted from 1.
    #[display("etcd{_0}")]
    Etcd(u8),
    /// The host of the user's own server in a drill.
    Server,
    /// The host of one copy of a drill's service, counted from 1.
    #[display("copy{_0}")]
    Copy(u8),
}

/// One of the two Ethernet segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Segment {
    /// The switch.
    Switch,
    /// The cable between the router and the agent.
    Agent,
}

impl Role {
    /// Returns the role of the node with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::every().find(|role| role.to_string() == name)
    }

    /// Every role that any lab could have.
    pub fn every() -> impl Iterator<Item = Self> {
        let members = (1..=MOST_MEMBERS).map(Self::Etcd);
        let copies = (1..=MOST_COPIES).map(Self::Copy);
        [Self::Switch, Self::Router, Self::Agent, Self::Server].into_iter().chain(members).chain(copies)
    }

    /// Whether etcd runs on it.
    pub fn is_etcd(self) -> bool {
        matches!(self, Self::Etcd(_))
    }

    /// Whether only the private lab of a drill can have it. Elsewhere its name is free for the user.
    pub(super) fn is_only_for_drills(self) -> bool {
        matches!(self, Self::Server | Self::Copy(_))
    }

    /// The addresses on one segment, IPv4 first.
    pub(super) fn nets(self, segment: Segment) -> Option<[IpNet; 2]> {
        let host = match self {
            Self::Switch => return None,
            Self::Router => 1,
            Self::Agent => 10,
            Self::Etcd(number) => 10 + number,
            Self::Server => 20,
            Self::Copy(number) => 20 + number,
        };
        let (net4, net6) = match segment {
            Segment::Switch => (77, 0xfd77),
            Segment::Agent => (78, 0xfd78),
        };
        // The last group of the IPv6 address reads like the last byte of the IPv4 one: .11 is ::11.
        let low = u16::from(host / 10) << 4 | u16::from(host % 10);
        let v4 = IpAddr::from(Ipv4Addr::new(10, net4, 0, host));
        let v6 = IpAddr::from(Ipv6Addr::new(net6, 0, 0, 0, 0, 0, 0, low));
        Some([IpNet::new_assert(v4, 24), IpNet::new_assert(v6, 64)])
    }
}

/// The name and topology of a lab.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    /// Its name.
    pub name: String,
    /// How many etcd members it has, up to [`MOST_MEMBERS`]. A lab without any has a [`Role::Server`].
    pub members: u8,
    /// Whether the agent is on a segment of its own, behind a router.
    pub routed: bool,
    /// The number of hosts for the copies of a drill's service.
    pub(crate) copies: u8,
}

impl Layout {
    /// Creates a validated layout.
    ///
    /// # Errors
    /// When the name or the number of members is bad.
    pub fn new(name: &str, members: u8, routed: bool) -> Result<Self> {
        check_name(name)?;
        ensure!((1..=MOST_MEMBERS).contains(&members), "a lab needs 1 to {MOST_MEMBERS} etcd members, got {members}");
        Ok(Self { name: name.to_owned(), members, routed, copies: 0 })
    }

    /// Its nodes; the switch is the first, since the others are plugged into it.
    pub fn roles(&self) -> Vec<Role> {
        let exists = |role: &Role| match role {
            Role::Router => self.routed,
            Role::Etcd(number) => *number <= self.members,
            Role::Server => self.members == 0,
            Role::Copy(number) => *number <= self.copies,
            Role::Switch | Role::Agent => true,
        };
        Role::every().filter(exists).collect()
    }

    /// Every address of a node.
    pub fn addresses(&self, role: Role) -> Vec<IpAddr> {
        self.segments(role).iter().filter_map(|segment| role.nets(*segment)).flatten().map(|net| net.addr()).collect()
    }

    /// The segments that a node has an interface in.
    pub(super) fn segments(&self, role: Role) -> &'static [Segment] {
        match role {
            Role::Switch => &[],
            Role::Router => &[Segment::Switch, Segment::Agent],
            Role::Agent if self.routed => &[Segment::Agent],
            Role::Agent | Role::Etcd(_) | Role::Server | Role::Copy(_) => &[Segment::Switch],
        }
    }

    /// The hosts file that names every node of the lab. Its first line is the marker.
    pub fn hosts(&self) -> String {
        self.hosts_file(self.node_names())
    }

    /// The hosts file of one node, on a machine with this name.
    pub(super) fn hosts_of(&self, role: Role, host_name: &str) -> String {
        self.hosts_file(self.names_on(role, host_name))
    }

    fn hosts_file(&self, names: Vec<(IpAddr, String)>) -> String {
        let mut text = mark(&self.name) + "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n";
        for (address, name) in names {
            let _ = writeln!(text, "{address} {name}");
        }
        text
    }

    fn node_names(&self) -> Vec<(IpAddr, String)> {
        let mut names = Vec::new();
        for role in self.roles() {
            for address in self.addresses(role) {
                // Many servers listen only on IPv4, and some clients try only one address of a name.
                if role != Role::Server || address.is_ipv4() {
                    names.push((address, role.to_string()));
                }
            }
        }
        names
    }

    /// The names that resolve on a node. All nodes have the machine's host name, so on each it leads to that node,
    /// unless the name is taken.
    pub(crate) fn names_on(&self, role: Role, host_name: &str) -> Vec<(IpAddr, String)> {
        let mut names = self.node_names();
        let Some(&own_address) = self.addresses(role).first() else { return names };
        let short_name = host_name.split('.').next().unwrap_or_default();
        for name in [host_name, short_name] {
            let is_taken = name == "localhost" || names.iter().any(|(_, taken)| taken.eq_ignore_ascii_case(name));
            if !name.is_empty() && !is_taken {
                names.push((own_address, name.into()));
            }
        }
        names
    }
}

/// The marker line by which playdead recognizes its own namespaces.
pub(super) fn mark(lab: &str) -> String {
    format!("# playdead lab {lab}: made by `playdead lab up`, removed by `playdead lab down`\n")
}

/// The name of a node's network namespace.
pub(super) fn netns_name(lab: &str, role: Role) -> String {
    format!("{lab}-{role}")
}

/// Splits a namespace's name into lab and role. Node names contain no dash, so lab names may.
pub(super) fn split_netns_name(name: &str) -> Option<(&str, Role)> {
    let (lab, node) = name.rsplit_once('-')?;
    check_name(lab).ok()?;
    Some((lab, Role::named(node)?))
}

/// Checks a lab's name: it becomes part of file names.
///
/// # Errors
/// When it is empty, too long, or has other characters than letters, digits and dashes.
pub fn check_name(name: &str) -> Result<()> {
    let good = |c: char| c.is_ascii_alphanumeric() || c == '-';
    ensure!(
        (1..=LONGEST_NAME).contains(&name.len()) && name.chars().all(good) && !name.starts_with('-'),
        "invalid lab name {name:?}; use 1 to {LONGEST_NAME} letters, digits and dashes, with no leading dash"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(layout: &Layout, role: Role) -> Vec<String> {
        layout.addresses(role).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn addresses_are_the_documented_ones() {
        let flat = Layout::new("lab", 9, false).unwrap();
        assert_eq!(texts(&flat, Role::Etcd(1)), ["10.77.0.11", "fd77::11"]);
        assert_eq!(texts(&flat, Role::Etcd(9)), ["10.77.0.19", "fd77::19"]);
        assert_eq!(texts(&flat, Role::Agent), ["10.77.0.10", "fd77::10"]);
        assert_eq!(texts(&flat, Role::Copy(2)), ["10.77.0.22", "fd77::22"]);
        assert_eq!(texts(&flat, Role::Switch), [""; 0]);
        let routed = Layout::new("lab", 3, true).unwrap();
        assert_eq!(texts(&routed, Role::Agent), ["10.78.0.10", "fd78::10"]);
        assert_eq!(texts(&routed, Role::Router), ["10.77.0.1", "fd77::1", "10.78.0.1", "fd78::1"]);
    }

    #[test]
    fn every_name_leads_back_to_its_role() {
        for role in Role::every() {
            assert_eq!(Role::named(&role.to_string()), Some(role));
            assert_eq!(split_netns_name(&netns_name("a-b", role)), Some(("a-b", role)));
        }
        for name in ["etcd0", "etcd10", "etcd01", "etcd", "", "Agent"] {
            assert_eq!(Role::named(name), None, "{name}");
        }
        for name in ["agent", "-agent", "lab-", "a/b-agent", "lab-etcd1-"] {
            assert_eq!(split_netns_name(name), None, "{name}");
        }
    }

    #[test]
    fn a_router_is_there_only_when_asked_for() {
        let names = |routed| {
            let layout = Layout::new("x", 2, routed).unwrap();
            layout.roles().iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(names(false), ["switch", "agent", "etcd1", "etcd2"]);
        assert_eq!(names(true), ["switch", "router", "agent", "etcd1", "etcd2"]);
    }

    #[test]
    fn bad_names_and_sizes_are_refused_in_one_line() {
        let long = "x".repeat(33);
        for name in ["", "-a", "a b", "a/b", "..", "ä", "a\nb", &long] {
            let error = Layout::new(name, 3, false).unwrap_err().to_string();
            assert!(error.contains("invalid lab name") && error.lines().count() == 1, "{error}");
        }
        for members in [0, 10] {
            assert!(Layout::new("lab", members, false).is_err());
        }
    }

    #[test]
    fn the_host_name_leads_to_the_node_unless_it_is_taken() {
        let layout = Layout::new("lab", 1, true).unwrap();
        for (role, host_name, added) in [
            (Role::Agent, "ci", "10.78.0.10 ci\n"),
            (Role::Etcd(1), "ci.test", "10.77.0.11 ci.test\n10.77.0.11 ci\n"),
            (Role::Agent, "ETCD1.test", "10.78.0.10 ETCD1.test\n"),
            (Role::Agent, "localhost", ""),
            (Role::Switch, "ci", ""),
        ] {
            assert_eq!(layout.hosts_of(role, host_name), layout.hosts() + added);
        }
    }

    #[test]
    fn the_hosts_file_names_every_node_in_both_families() {
        let hosts = Layout::new("lab", 1, false).unwrap().hosts();
        assert!(hosts.starts_with(&mark("lab")));
        for line in
            ["::1 localhost", "10.77.0.10 agent\n", "fd77::10 agent\n", "10.77.0.11 etcd1\n", "fd77::11 etcd1\n"]
        {
            assert!(hosts.contains(line), "{line:?} is missing in {hosts}");
        }
        assert!(!hosts.contains("switch") && !hosts.contains("router"));
    }
}
