//! The JSON form of peers.

use std::net::IpAddr;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::parse::parse_peers;
use super::{Host, PeerSpec};

#[derive(Serialize, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum PeerJson {
    /// Command-line syntax.
    Text(String),
    /// A name with its addresses, which the receiver does not resolve.
    Node { name: String, addresses: Vec<IpAddr>, ports: Option<String> },
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected each peer as a string, e.g. [\"10.0.0.2:2379\"]")]
enum PeersJson {
    One(String),
    Many(Vec<PeerJson>),
}

impl Serialize for PeerSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let json = match self.host.clone() {
            Host::Node { name, addresses } => {
                PeerJson::Node { name, addresses, ports: self.ports.map(|ports| ports.to_string()) }
            }
            _ => PeerJson::Text(self.plain_text().into()),
        };
        json.serialize(serializer)
    }
}

/// Deserializes a string or an array. Each string may be a comma-separated list.
pub(crate) fn deserialize_peers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PeerSpec>, D::Error> {
    let entries = match PeersJson::deserialize(deserializer)? {
        PeersJson::One(text) => vec![PeerJson::Text(text)],
        PeersJson::Many(entries) => entries,
    };
    let mut peers = Vec::new();
    for entry in entries {
        match entry {
            PeerJson::Text(text) => peers.extend(parse_peers(&text).map_err(D::Error::custom)?),
            PeerJson::Node { name, addresses, ports } => {
                let ports = ports.map(|ports| ports.parse()).transpose().map_err(D::Error::custom)?;
                peers.push(PeerSpec { text: name.clone(), host: Host::Node { name, addresses }, ports });
            }
        }
    }
    Ok(peers)
}
