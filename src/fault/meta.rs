//! The metadata that a fault stores in the kernel.
//!
//! The table comment is nearly full, and its format is fixed. Add a [`Field`] instead.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;

use super::kind::shape::Shape;
use super::kind::{Connections, Direction, Kind, Proto};
use super::spec::{Fault, Lifetime, PartitionExtent, is_inbound_block, protocol};

/// The comment of every playdead table starts with this word and a format number.
const MARKER: &str = "playdead";
const FORMAT: &str = "1";

/// Returns the `KIND[:OPTIONS]` word if the comment has playdead's marker, whatever its format number.
pub fn marked_kind(comment: &str) -> Option<&str> {
    let mut words = comment.split(' ');
    let is_marked = words.next() == Some(MARKER) && words.next()?.parse::<u32>().is_ok();
    if !is_marked {
        return None;
    }
    Some(words.next().unwrap_or_default())
}

/// An optional value of up to 126 bytes, stored as the comment of an empty chain. Readers ignore fields that they do
/// not know, and must work without those that they do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// The version of playdead that injected the fault.
    Version,
    /// Present if the fault has a companion in a neighbouring namespace.
    Companion,
    /// The options of a slow fault, which do not fit into the table comment.
    Shape,
    /// The program that the fault is limited to.
    Scope,
    /// The [`MatchedCgroups`](super::MatchedCgroups).
    Cgroups,
    /// The [`MovedCgroups`](super::MovedCgroups).
    Moved,
    /// Present if `heal` must not require hits.
    AllowsNoHits,
}

impl Field {
    /// The name of the chain.
    pub fn chain(self) -> &'static str {
        match self {
            Self::Version => "meta_version",
            Self::Companion => "meta_companion",
            Self::Shape => "meta_shape",
            Self::Scope => "meta_scope",
            Self::Cgroups => "meta_cgroups",
            Self::Moved => "meta_moved",
            Self::AllowsNoHits => "meta_allows_no_hits",
        }
    }
}

/// The comment of a fault's tables. The peers are in the tables' sets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Meta {
    /// The simulated failure.
    pub kind: Kind,
    /// The affected direction.
    pub direction: Direction,
    /// The affected protocols.
    pub proto: Proto,
    /// The affected TCP connections.
    pub connections: Connections,
    /// The injection time, in RFC 3339 format.
    pub since: String,
    /// The original length of the lease, if the kernel ends the fault.
    pub lease: Option<Duration>,
    /// [`Fault::digest`].
    pub digest: u32,
    /// The number of tables. If fewer exist, another program has damaged the fault.
    pub tables: usize,
    /// [`Fault::partition`].
    pub partition: Option<PartitionExtent>,
}

impl Meta {
    /// Describes a fault that has this [`Fault::digest`] and this number of tables.
    pub fn new(fault: &Fault, digest: u32, tables: usize) -> Self {
        Self {
            kind: fault.kind,
            direction: fault.direction,
            proto: fault.proto,
            connections: fault.connections,
            since: fault.since.clone(),
            lease: match fault.lifetime {
                Lifetime::Lease(lease) => Some(lease),
                Lifetime::Open | Lifetime::Held => None,
            },
            digest,
            tables,
            partition: fault.partition,
        }
    }

    /// The earliest time at which the original lease can expire.
    pub(crate) fn lease_end(&self) -> Option<Timestamp> {
        self.lease.and_then(|lease| self.since.parse::<Timestamp>().ok()?.checked_add(lease).ok())
    }

    pub(crate) fn is_inbound_block(&self) -> bool {
        is_inbound_block(self.kind, self.direction, self.proto)
    }

    /// Distinguishes a share from `dead-host --direction from`.
    fn kind_suffix(&self) -> String {
        match self.partition {
            Some(PartitionExtent::Local(shares)) => format!(":shares={shares}"),
            Some(PartitionExtent::Hosts(shares)) => format!(":hosts={shares}"),
            None if self.is_inbound_block() => ":plain".into(),
            None | Some(PartitionExtent::Unknown) => String::new(),
        }
    }
}

/// The inverse of [`Meta::kind_suffix`], for the kind of an inbound block.
fn parse_extent(kind: &str) -> Option<PartitionExtent> {
    if kind == "dead-host:plain" {
        return None;
    }
    let count = |prefix: &str| kind.strip_prefix(prefix)?.parse().ok();
    let local = count("dead-host:shares=").map(PartitionExtent::Local);
    let hosts = count("dead-host:hosts=").map(PartitionExtent::Hosts);
    Some(local.or(hosts).unwrap_or(PartitionExtent::Unknown))
}

impl fmt::Display for Meta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let direction = self.direction.name();
        let proto = protocol(self.proto, self.connections);
        let Self { digest, since, tables, .. } = self;
        let kind = if let Kind::Slow(_) = self.kind { Kind::Slow(Shape::default()) } else { self.kind };
        let suffix = self.kind_suffix();
        write!(f, "{MARKER} {FORMAT} {kind}{suffix} {direction} {proto} {digest:08x} since {since} of {tables}")?;
        match self.lease {
            Some(lease) => write!(f, " for {}ms", lease.as_millis()),
            None => Ok(()),
        }
    }
}

impl FromStr for Meta {
    type Err = ();

    fn from_str(comment: &str) -> Result<Self, ()> {
        let words: Vec<_> = comment.split(' ').collect();
        let (&[MARKER, FORMAT, kind, direction, proto, digest, "since", since, "of", tables], rest) =
            words.split_first_chunk().ok_or(())?
        else {
            return Err(());
        };
        // Any program can write such a comment, and this value is displayed, so validate it.
        since.parse::<Timestamp>().map_err(drop)?;
        let lease = match rest {
            [] => None,
            ["for", lease] => Some(lease.strip_suffix("ms").and_then(|ms| ms.parse().ok()).ok_or(())?),
            _ => return Err(()),
        };
        let (proto, connections) = proto.split_once(':').unwrap_or((proto, "all"));
        let meta = Self {
            // A stored `keep` has the rules of `reset`. It differed only in what its injection did.
            kind: kind.replace("dead-process:keep", "dead-process:reset").parse()?,
            direction: direction.parse().map_err(drop)?,
            proto: proto.parse().map_err(drop)?,
            connections: connections.parse().map_err(drop)?,
            since: since.into(),
            lease: lease.map(Duration::from_millis),
            digest: u32::from_str_radix(digest, 16).map_err(drop)?,
            tables: tables.parse().map_err(drop)?,
            partition: None,
        };
        Ok(Self { partition: parse_extent(kind).filter(|_| meta.is_inbound_block()), ..meta })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{Code, Loss, LossScope, OpenConnections};

    fn kinds() -> Vec<Kind> {
        let loss = |scope| Kind::Lossy(Loss { per_myriad: 1205, scope });
        let mut kinds = vec![
            Kind::DeadHost,
            Kind::Hush,
            Kind::HungProcess(None),
            Kind::HungProcess(Some(u32::MAX)),
            Kind::Rebooted,
            loss(LossScope::Packet),
            loss(LossScope::Connection { seed: u32::MAX }),
        ];
        kinds.extend([OpenConnections::Fin, OpenConnections::Reset].map(Kind::DeadProcess));
        kinds.extend(Code::ALL.map(Kind::Unreachable));
        kinds
    }

    #[test]
    fn the_comment_of_a_table_says_what_the_fault_is_and_fits_into_nft_s_limit() {
        for kind in kinds() {
            let meta = Meta {
                kind,
                direction: Direction::From,
                proto: Proto::Tcp,
                connections: Connections::Open,
                since: "2026-11-30T05:00:00.123456Z".into(),
                lease: Some(Duration::from_hours(366 * 24)),
                digest: u32::MAX,
                tables: 4,
                partition: None,
            };
            let comment = meta.to_string();
            assert!(comment.len() < 127, "{comment} has {} bytes", comment.len());
            assert_eq!(comment.parse(), Ok(meta), "{comment}");
        }
    }

    #[test]
    fn the_comment_distinguishes_a_share_from_a_plain_fault() {
        for (suffix, expected) in [
            ("", Some(PartitionExtent::Unknown)),
            (":plain", None),
            (":shares=10000", Some(PartitionExtent::Local(10_000))),
            (":hosts=3", Some(PartitionExtent::Hosts(3))),
        ] {
            let rest = "from all ffffffff since 2026-11-30T05:00:00.123456789Z of 4 for 31622400000ms";
            let comment = format!("playdead 1 dead-host{suffix} {rest}");
            let meta: Meta = comment.parse().unwrap();
            assert!(comment.len() < 127);
            assert_eq!((meta.partition, meta.to_string()), (expected, comment));
        }
    }

    #[test]
    fn a_malformed_or_newer_comment_does_not_parse() {
        for foreign in [
            "",
            "playdead",
            "playdead 1 ",
            "playdead 1 dead-host",
            "playdead 1 dead-host both all 0 since x of 1",
            "playdead 1 dead-host both all 0 since 2026-11-30T05:00:00Z\u{1b}[31m of 1",
            "playdead 2 dead-host both all 0 since 2026-11-30T05:00:00Z of 1",
            "playdead 1 lossy:99999999.00% both all 0 since 2026-11-30T05:00:00Z of 1",
            "playdead 1 lossy:4294967295.99% both all 0 since 2026-11-30T05:00:00Z of 1",
            "x",
        ] {
            assert!(foreign.parse::<Meta>().is_err(), "{foreign:?}");
        }
    }

    #[test]
    fn the_marker_is_recognized_in_every_format() {
        for (comment, expected) in [
            ("playdead 1 slow:100ms both all", Some("slow:100ms")),
            ("playdead 27 x", Some("x")),
            ("playdead 2", Some("")),
            ("playdead", None),
            ("playdead  1", None),
            ("playdead 1x dead-host", None),
            ("playdead is blocked here", None),
            ("not playdead 1 dead-host", None),
        ] {
            assert_eq!(marked_kind(comment), expected, "{comment}");
        }
    }
}
