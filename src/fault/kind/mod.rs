//! The kinds of failure, one variant each, named for what happened in the world.
//! `playdead explain KIND` lists the symptoms of each kind.

pub(super) mod code;
pub(super) mod every_variant;
pub(super) mod shape;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use serde_with::SerializeDisplay;
use strum::{EnumString, IntoStaticStr};

use self::code::Code;
use self::every_variant::every_variant;
use self::shape::{Percent, Shape};
use super::verb;

/// The failure that a fault simulates. It parses from `KIND[:OPTIONS]`, as in `slow:delay=100ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, SerializeDisplay)]
#[non_exhaustive]
pub enum Kind {
    /// The host lost power: all its traffic is dropped.
    DeadHost,
    /// The process crashed on a running host: new connections are refused and open ones are closed.
    DeadProcess(OpenConnections),
    /// Hides the exit of a process that you kill yourself: clients see silence instead of a close or refusal.
    Hush,
    /// The process hangs: connections are accepted and data is acknowledged, but replies are dropped. The value is the
    /// listen backlog; `None` uses the listener's own if it is local, and a default otherwise.
    HungProcess(Option<u32>),
    /// A router rejects packets with an ICMP error.
    Unreachable(Code),
    /// A link drops some packets or connections.
    Lossy(Loss),
    /// The host rebooted: open connections are reset when they next send, and new ones work.
    Rebooted,
    /// A link delays, throttles or damages packets. The process that holds the fault forwards them.
    Slow(Shape),
}

/// The properties of a kind that validation, planning and the rules depend on.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the properties are independent")]
pub(crate) struct Properties {
    /// The name of the subcommand.
    pub(crate) verb: &'static str,
    /// It is a process fault, whose peers need a port.
    pub(crate) needs_port: bool,
    /// It ends with the process that injected it, even if it has a lease.
    pub(crate) needs_holder: bool,
    /// It rejects packets on the peer's behalf.
    pub(crate) refuses: bool,
    /// It rejects TCP with RST instead of an ICMP error.
    pub(crate) resets: bool,
    /// It affects the traffic of a running peer, and not only the FIN, RST and ICMP errors of one that has exited.
    pub(crate) disrupts_traffic: bool,
    /// A link or router on the way to the peer fails, rather than the peer's host or process.
    pub(crate) is_path_failure: bool,
    /// ARP and neighbour discovery for the peer fail too.
    pub(crate) affects_neighbours: bool,
    /// The kind or one of its options applies only to TCP, so `--proto udp` is an error.
    pub(crate) is_tcp_only: bool,
    /// `--connections` can limit it to open or new connections.
    pub(crate) supports_connections: bool,
}

impl Kind {
    /// Every kind, with default options, in the order of [`verb::ALL`].
    pub const PLAIN: [Self; verb::ALL.len()] = every_variant![
        Kind:
        DeadHost,
        DeadProcess(OpenConnections::Fin),
        Hush,
        HungProcess(None),
        Unreachable(Code::Host),
        Lossy(Loss { per_myriad: 2000, scope: LossScope::Packet }),
        Rebooted,
        Slow(Shape::with_delay(Duration::from_millis(100))),
    ];

    /// Every arm lists every field, so that neither a new kind nor a new property gets a default by accident.
    pub(crate) fn properties(self) -> Properties {
        match self {
            Self::DeadHost => Properties {
                verb: verb::DEAD_HOST,
                needs_port: false,
                needs_holder: false,
                refuses: false,
                resets: false,
                disrupts_traffic: true,
                is_path_failure: false,
                affects_neighbours: true,
                is_tcp_only: false,
                supports_connections: true,
            },
            Self::DeadProcess(open) => Properties {
                verb: verb::DEAD_PROCESS,
                needs_port: true,
                needs_holder: false,
                refuses: true,
                resets: true,
                disrupts_traffic: true,
                is_path_failure: false,
                affects_neighbours: false,
                is_tcp_only: open == OpenConnections::Reset,
                supports_connections: true,
            },
            Self::Hush => Properties {
                verb: verb::HUSH,
                needs_port: true,
                needs_holder: false,
                refuses: false,
                resets: false,
                disrupts_traffic: false,
                is_path_failure: false,
                affects_neighbours: false,
                is_tcp_only: false,
                supports_connections: false,
            },
            Self::HungProcess(backlog) => Properties {
                verb: verb::HUNG_PROCESS,
                needs_port: true,
                needs_holder: false,
                refuses: false,
                resets: false,
                disrupts_traffic: true,
                is_path_failure: false,
                affects_neighbours: false,
                is_tcp_only: backlog.is_some(),
                supports_connections: true,
            },
            Self::Unreachable(_) => Properties {
                verb: verb::UNREACHABLE,
                needs_port: false,
                needs_holder: false,
                refuses: true,
                resets: false,
                disrupts_traffic: true,
                is_path_failure: true,
                affects_neighbours: false,
                is_tcp_only: false,
                supports_connections: true,
            },
            Self::Lossy(_) => Properties {
                verb: verb::LOSSY,
                needs_port: false,
                needs_holder: false,
                refuses: false,
                resets: false,
                disrupts_traffic: true,
                is_path_failure: true,
                affects_neighbours: true,
                is_tcp_only: false,
                supports_connections: false,
            },
            Self::Rebooted => Properties {
                verb: verb::REBOOTED,
                needs_port: false,
                needs_holder: false,
                refuses: true,
                resets: true,
                disrupts_traffic: true,
                is_path_failure: false,
                affects_neighbours: false,
                is_tcp_only: true,
                supports_connections: false,
            },
            Self::Slow(_) => Properties {
                verb: verb::SLOW,
                needs_port: false,
                needs_holder: true,
                refuses: false,
                resets: false,
                disrupts_traffic: true,
                is_path_failure: true,
                affects_neighbours: false,
                is_tcp_only: false,
                supports_connections: false,
            },
        }
    }

    /// Returns the kind with this subcommand name, with default options.
    pub fn plain(verb: &str) -> Option<Self> {
        Self::PLAIN.into_iter().find(|kind| kind.verb() == verb)
    }

    /// Returns the name of the kind's subcommand.
    pub fn verb(self) -> &'static str {
        self.properties().verb
    }

    /// Whether this is a process fault, whose peers need a port.
    pub fn needs_port(self) -> bool {
        self.properties().needs_port
    }

    /// Whether the fault ends with the process that injected it, even if it has a lease.
    pub fn needs_holder(self) -> bool {
        self.properties().needs_holder
    }

    /// Whether the fault degrades a link, so that applying it twice to a packet makes a difference.
    pub(crate) fn is_slow_or_lossy(self) -> bool {
        self.properties().is_path_failure && !self.refuses()
    }

    /// Whether the fault rejects packets on the peer's behalf.
    pub fn refuses(self) -> bool {
        self.properties().refuses
    }

    /// Whether ARP and neighbour discovery for the peer fail too.
    pub fn affects_neighbours(self) -> bool {
        self.properties().affects_neighbours
    }

    /// Validates the values of the kind's own options.
    pub(super) fn check(self) -> Result<(), String> {
        match self {
            Self::Lossy(loss) if !(1..=10_000).contains(&loss.per_myriad) => {
                Err("lossy needs a percentage from 0.01 to 100".into())
            }
            Self::Slow(shape) => shape.check(),
            Self::DeadHost
            | Self::DeadProcess(_)
            | Self::Hush
            | Self::HungProcess(_)
            | Self::Unreachable(_)
            | Self::Lossy(_)
            | Self::Rebooted => Ok(()),
        }
    }
}

/// Formats the kind as `KIND[:OPTIONS]`.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.verb())?;
        match self {
            Self::DeadProcess(open) => write!(f, ":{}", open.name()),
            Self::Unreachable(code) => write!(f, ":{}", code.name()),
            Self::HungProcess(Some(backlog)) => write!(f, ":{backlog}"),
            Self::Lossy(loss) => write!(f, ":{loss}"),
            Self::Slow(shape) if *shape != Shape::default() => write!(f, ":{shape}"),
            Self::DeadHost | Self::Hush | Self::HungProcess(None) | Self::Rebooted | Self::Slow(_) => Ok(()),
        }
    }
}

impl FromStr for Kind {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (verb, detail) = text.split_once(':').unwrap_or((text, ""));
        Ok(match Self::plain(verb).ok_or(())? {
            kind @ (Self::DeadHost | Self::Hush | Self::Rebooted) => kind,
            Self::DeadProcess(_) => Self::DeadProcess(detail.parse().map_err(drop)?),
            Self::HungProcess(_) if detail.is_empty() => Self::HungProcess(None),
            Self::HungProcess(_) => Self::HungProcess(Some(detail.parse().map_err(drop)?)),
            Self::Unreachable(_) => Self::Unreachable(detail.parse().map_err(drop)?),
            Self::Lossy(_) => Self::Lossy(detail.parse()?),
            Self::Slow(_) => Self::Slow(detail.parse().map_err(drop)?),
        })
    }
}

/// Parses `KIND[:OPTIONS]`. Options that have a default on the command line may be omitted.
impl<'de> Deserialize<'de> for Kind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let kind = match Self::plain(&text) {
            Some(
                kind @ (Self::DeadHost
                | Self::DeadProcess(_)
                | Self::Hush
                | Self::HungProcess(_)
                | Self::Unreachable(_)
                | Self::Rebooted),
            ) => Ok(kind),
            Some(Self::Lossy(_) | Self::Slow(_)) | None => text.parse(),
        };
        let codes = || Code::ALL.map(Code::name).join(", ");
        let (name, options) = text.split_once(':').unwrap_or((&text, ""));
        let why = || match Self::plain(name) {
            Some(Self::Slow(_)) => options.parse::<Shape>().err().unwrap_or_default(),
            Some(Self::Lossy(_)) => "lossy needs a percentage from 0.01 to 100, e.g. lossy:20%".to_owned(),
            Some(Self::Unreachable(_)) => format!("the code must be one of {}", codes()),
            Some(Self::DeadHost | Self::DeadProcess(_) | Self::Hush | Self::HungProcess(_) | Self::Rebooted) | None => {
                format!("expected one of {}", verb::ALL.join(", "))
            }
        };
        kind.map_err(|()| serde::de::Error::custom(format!("invalid fault kind {text:?}: {}", why())))
    }
}

/// How a dead process's open connections are closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr, EnumString)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
#[strum(serialize_all = "kebab-case")]
pub enum OpenConnections {
    /// Send FIN, or RST if the process has unread data, as `kill -9` does.
    Fin,
    /// Always send RST.
    Reset,
}

impl OpenConnections {
    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// Which TCP connections are affected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, IntoStaticStr, EnumString)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Connections {
    /// All connections, and non-TCP traffic.
    #[default]
    All,
    /// Only existing connections, as if a NAT or firewall had lost its state.
    Open,
    /// Only connections opened after the fault starts.
    New,
}

impl Connections {
    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// The fraction of packets or connections to drop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    /// Hundredths of a percent, 1 to 10,000.
    pub per_myriad: u32,
    /// Whether loss applies to single packets or to whole connections.
    pub scope: LossScope,
}

/// Whether loss applies to single packets or to whole connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LossScope {
    /// Drops each packet independently.
    Packet,
    /// Drops either all of a connection's packets or none.
    Connection {
        /// The same seed selects the same connections.
        seed: u32,
    },
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:02}%", self.per_myriad / 100, self.per_myriad % 100)?;
        match self.scope {
            LossScope::Packet => Ok(()),
            LossScope::Connection { seed } => write!(f, ":seed={seed}"),
        }
    }
}

impl FromStr for Loss {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (share, seed) = text.split_once(":seed=").map_or((text, None), |(share, seed)| (share, Some(seed)));
        let share: Percent = share.strip_suffix('%').ok_or(())?.parse().map_err(drop)?;
        let scope = match seed {
            Some(seed) => LossScope::Connection { seed: seed.parse().map_err(drop)? },
            None => LossScope::Packet,
        };
        if share == Percent::ZERO { Err(()) } else { Ok(Self { per_myriad: share.per_myriad(), scope }) }
    }
}

/// Which packets are affected: those to the peer, or those from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, IntoStaticStr, EnumString)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Direction {
    /// Packets to and from the peer.
    #[default]
    Both,
    /// Only packets to the peer.
    To,
    /// Only packets from the peer.
    From,
}

impl Direction {
    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Whether packets to the peer are affected.
    pub fn to(self) -> bool {
        self != Self::From
    }

    /// Whether packets from the peer are affected.
    pub fn from(self) -> bool {
        self != Self::To
    }
}

/// Which protocols are affected.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, IntoStaticStr, EnumString,
)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Proto {
    /// All protocols (TCP and UDP if the peer has a port).
    #[default]
    All,
    /// Everything except ARP and IPv6 neighbour discovery.
    Ip,
    /// TCP only.
    Tcp,
    /// UDP only.
    Udp,
}

impl Proto {
    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Whether this selects every IP protocol.
    pub fn is_every(self) -> bool {
        matches!(self, Self::All | Self::Ip)
    }

    /// Whether the two selections overlap.
    pub fn meets(self, other: Self) -> bool {
        self.is_every() || other.is_every() || self == other
    }

    /// Returns the IP protocol numbers matched for a peer with a port.
    pub fn numbers(self) -> &'static [u8] {
        match self {
            Self::All | Self::Ip => &[6, 17],
            Self::Tcp => &[6],
            Self::Udp => &[17],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_its_own_name_and_is_parsed_as_it_is_formatted() {
        assert_eq!(Kind::PLAIN.map(Kind::verb), verb::ALL);
        for kind in Kind::PLAIN {
            assert_eq!(Kind::plain(kind.verb()), Some(kind));
            assert_eq!(kind.to_string().parse(), Ok(kind));
            assert_eq!(serde_json::from_value::<Kind>(kind.to_string().into()).unwrap(), kind);
        }
    }
}
